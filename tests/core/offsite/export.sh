#!/usr/bin/env bash
# `kepler-node export` resumes when it is repeated, and can select folders.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
export CHUNK_SIZE_MB=1

export_to() { kepler-node export kepler-data/n1 --to "$@"; }

cluster 1
store_home
head -c 2200000 /dev/urandom >last
kepler put --quiet last last
crash 1

mount -t tmpfs -o size=6m tmpfs usb
refuses 'repeat the command to resume' export_to usb/out
refuses 'another export is writing' flock usb/out kepler-node export kepler-data/n1 --to usb/out
echo 'PRIVATE words in a.txt' | tee edited >usb/out/home/a.txt
# Too small for a second copy of the film.
remount size=8m usb
export_to usb/out --json | tail -n 1 | jq --exit-status '.complete and .already_there == 7 and .unused == 0'
cmp last usb/out/last
cmp edited usb/out/home/a.txt
mv 'usb/out/home/a (file).txt' usb/out/home/a.txt
diff <(describe home) <(describe usb/out/home)
[ "$(ls -A usb/out)" = $'home\nlast' ] || fail "something was left behind: $(ls -A usb/out)"
ok 'an export that ran out of space resumes, and replaces no file that was edited'

refuses 'no folder hom/' export_to part --folder home/a --folder hom
export_to part --folder /home/a/
diff <(describe home/a) <(describe part/home/a)
[ "$(echo part/* part/home/*)" = 'part/home part/home/a' ] || fail 'more than the folder was exported'
refuses 'is not empty' export_to home
ok 'one folder is exported'
