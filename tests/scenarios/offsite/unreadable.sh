#!/usr/bin/env bash
# A backup of a store with a lost chunk, and its restore with another chunk size.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
export CHUNK_SIZE_MB=64
cluster 1
store_home
cheap_repository usb/repo
target=n1:$work/usb/repo

cid=$(head -c 200000 /dev/urandom | kepler put --json - doomed | jq -r .cid)
find kepler-data -name "$cid*" -delete
kepler backup add usb "$target" --password-file password
refuses 'doomed: no reachable node' kepler backup run usb --wait
kepler backup remove usb
refuses 'wrong password' kepler backup add usb "$target" --password-file home/a.txt
kepler backup add usb "$target" --password-file password --every 2s
eventually health_says 'the backup usb is late'
ok 'an unreadable file is named, and makes the backup late'

add() {
  curl --fail-with-body --silent --oauth2-bearer "$KEPLER_TOKEN" --header 'Kepler-Client: test' "$KEPLER_URL/v1/backups" \
    --json "{\"name\": \"$1\", \"target\": \"n1:/$1\", \"secrets\": {\"password\": \"p\"}}"
}
refuses '1 to 40' add "$(printf '%041d' 0)"
for name in {2..8}; do add "$name" >/dev/null; done
refuses 'at most 8' add 9

crash 1
export CHUNK_SIZE_MB=1
cluster 1
refuses 'lacks files that were unreadable' kepler backup restore "$target" --password-file password
kepler sync --quiet kepler:home back
diff <(describe home) <(describe back)
ok 'a restore says that its snapshot is incomplete'

refuses ' 1 failed' kepler backup restore "$target" --password-file password
printf ransom | dd of=back/a/film bs=1 seek=4400000 conv=notrunc status=none
touch --reference home/a/film back/a/film
kepler sync --quiet --checksum back kepler:home
refuses 'home/a/film: another file has this name' kepler backup restore "$target" --password-file password
ok 'a restore compares contents, whatever their chunks and times'
