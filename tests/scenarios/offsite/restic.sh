#!/usr/bin/env bash
# After the restic commands that write, both restores equal the original. What a repair has removed is reported.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
. "$root/tests/vectors/lib.sh"
demand restic-current
export RESTIC_REPOSITORY=$work/usb/repo CHUNK_SIZE_MB=1

current() { restic-current --no-cache --quiet "$@" >/dev/null; }
restore() { kepler backup restore "n1:$RESTIC_REPOSITORY" --password-file password "$@"; }
attributes() { kepler stat "$1" --json | jq --compact-output '[.. | .attributes? // empty | del(.mtime)]'; }

# after ARGUMENT...: runs restic, and compares both restores with the original.
after() {
  current "$@"
  both_agree
  ok "restic $*"
}

both_agree() {
  round=$((${round:-0} + 1))
  restore --to "back/$round" >/dev/null
  kepler sync --quiet "kepler:back/$round/home" "ours-$round"
  diff <(describe home) <(describe "ours-$round")
  [ "$(attributes "back/$round/bucket/wordy")" = "$(attributes bucket/wordy)" ]
  current restore latest --no-lock --tag keplerfs --target "theirs-$round"
  diff <(describe home) <(describe "theirs-$round/files/home")
}

# new_pack: runs the backup, and prints the largest pack that it wrote.
new_pack() {
  find "$RESTIC_REPOSITORY/data" -type f >packs
  kepler backup run usb --wait >/dev/null
  find "$RESTIC_REPOSITORY/data" -type f -printf '%s %p\n' | grep -vFf packs | sort -n | tail -1 | cut -d ' ' -f 2
}

for name in repo copy; do cheap_repository usb/$name; done
cluster 1
mkdir home
# A no-break space, a line separator, a flag's tag, private use, and characters of Unicode 15.0 and 15.1.
touch -d @1500000000.25 home/$'\xc2\xa0 \xe2\x80\xa8 \xf3\xa0\x81\xa7 \xee\x80\x80 \xf0\x9f\xab\xa8 \xe2\xbf\xbc'
touch -d @1500000000 home/whole-second
ln -s $'<\xff\xe2\x80 \xef\xbf\xbd \xe2\x80\xa8 \b\f\n\x01\x7f "\\' home/odd-link
store_home
truncate --size 1100000 home/a/film
kepler sync --quiet home kepler:home
s3_request PUT bucket
s3_request PUT bucket/wordy --upload-file password --header "x-amz-meta-note: $(printf '%%%.0s' {1..1500})"
for name in mistake both both/inside; do kepler put --quiet - $name <<<$name; done
kepler backup add usb "n1:$RESTIC_REPOSITORY" --password-file password >/dev/null
kepler backup run usb --wait >/dev/null
kepler backup run usb --wait >/dev/null
kepler backup remove usb

after tag --add checked
after rewrite --forget --exclude /files/mistake
refuses 'has no mistake' restore mistake
current forget --keep-last 1
after prune --max-unused 0
after backup password
after repair index --read-all-packs
after repair packs "$(find usb/repo/data -type f -size +1000k -printf %f)"
after repair snapshots --forget
export RESTIC_REPOSITORY=$work/usb/copy
after copy --from-repo usb/repo --from-password-file password
export RESTIC_REPOSITORY=$work/usb/repo
cp -r usb/repo/keys keys
echo second >second
current key add --new-password-file second
after key passwd --new-password-file password
# restic's own keys take long to open.
rm -r usb/repo/keys
mv keys usb/repo/

kepler backup add usb "n1:$RESTIC_REPOSITORY" --password-file password >/dev/null
kepler backup run usb --wait >/dev/null
head -c 300000 /dev/urandom | kepler put --quiet - cut
rm "$(new_pack)"
kepler backup remove usb
current repair index
current repair snapshots --forget
refuses 'cut: a repair by restic has left 0 of its 300000 bytes' restore cut --replace
[ "$(kepler cat cut | wc -c)" = 300000 ]
ok 'a file that a repair has cut short is not restored'

crash 1
rm -r usb/repo
open_archive family-1
cluster 1
current repair snapshots --forget
restore >/dev/null
kepler sync --quiet kepler:Family/files old
diff <(describe files) <(describe old)
ok 'the repository of an earlier release keeps its links through a repair'

blob=$(kepler cat Films/film | sha256sum | cut -d ' ' -f 1)
pack=$(restic-current --no-cache find --blob --show-pack-id "$blob" | sed -n 's/.*belongs to pack //p')
rm -f usb/repo/data/*/"$pack"
current repair index
current repair snapshots --forget
refuses 'files are missing or cut short' restore --to rest
ok 'its losses are reported too'
