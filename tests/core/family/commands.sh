#!/usr/bin/env bash
# Commands with a member's key and with a key for one folder: none fails or misleads because the key sees only some names.
. "$(dirname "$0")/../../harness/shell/family.sh"
cluster 1
echo secret | kepler put --quiet - Secret/a
kepler quota Secret 1GB >/dev/null
folder_key=$(kepler key create --read box/in/ --write box/in/ --json | jq --raw-output '.id + "." + .secret')
KEPLER_TOKEN=$(new_member anna --quota 1MB --write Family/)

# says WORDS COMMAND...: the command prints these words, whatever its exit code.
says() {
  "${@:2}" >said 2>&1 || true
  grep -qF -- "$1" said || fail "${*:2} does not say '$1': $(cat said)"
}

# The node reports zero for what the key may not see.
cid=$(kepler put password anna/a --json | jq --raw-output .cid)
says 'quota   14 B of 976.6 KiB used in anna/' kepler status
for command in status 'cluster status'; do
  # shellcheck disable=SC2086 # It has two words.
  says 'usage is shown only to a key that may read everything' kepler $command
  if grep -E ' 0 (B|files)' said; then fail "$command shows a hidden count as zero"; fi
done
says 'files   ' admin kepler status
grep -q '[1-9] files, stored as' said
says 'the state of the disks was not checked' kepler doctor
says 'its quota is not shown' kepler quota Secret
says 'Family/ has no quota' kepler quota Family
refuses '--cid needs the permission to read everything' kepler cp --cid "$cid" anna/b
kepler watch Secret >/dev/null 2>warned &
eventually grep -q 'may not list anything in /Secret/' warned
kill $!

refuses 'may not operate this cluster; anna may write Family/, anna/' kepler scrub

# The key covers `anna/`, but not a file `anna`.
refuses 'anna is a folder: add -r' kepler rm anna
refuses 'anna/ is a home folder' kepler mv anna Family/all
KEPLER_TOKEN=$(admin kepler key create --read own/ --write own/ --read Family/ --write Family/ --json | jq --raw-output '.id + "." + .secret')
kepler put --quiet password own/a
kepler mv own Family/all
refuses 'no such file or folder' kepler rm -r own
kepler mv Family/all own
cmp password <(kepler cat own/a)

# `ls` shows the folder of a new key before anything is in it.
KEPLER_TOKEN=$folder_key
[ "$(kepler ls box)" = box/in/ ]
for command in ls du find; do
  kepler $command box/in
  refuses 'no such file or folder' kepler $command Secret
done
says 'no folder that this key may read has a quota' kepler quota
kepler put password box/in
[ "$(kepler ls box/in)" = box/in/password ]
ok "commands work with a member's key"
