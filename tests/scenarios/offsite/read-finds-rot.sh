#!/usr/bin/env bash
# A loss that a read finds is repaired from the backup without a scrub, also if another node has the backup's disk.
. "$(dirname "$0")/../../harness/shell/offsite.sh"

chunk_of() { find kepler-data/n1/chunks -type f -name "$(jq --raw-output .cid "$1.json")"; }
reads() { kepler cat "$1" | cmp - "$1"; }

cluster 1
kepler cluster redundancy 1
start 2
for name in rotten deleted; do
  head -c 200000 /dev/urandom >$name
  kepler put --json $name $name >$name.json
done
cheap_repository usb/repo
kepler backup add usb "n2:$work/usb/repo" --password-file password >/dev/null
eventually backup_has '.complete_at and .running == null'

printf rot | dd of="$(chunk_of rotten)" bs=1 seek=1000 conv=notrunc status=none
refuses 'intact copy' kepler cat rotten
eventually health_says 'repair fetched 1 lost chunk from the backup usb'
reads rotten
ok 'a rotten chunk comes back'

rm "$(chunk_of deleted)"
refuses 'intact copy' kepler cat deleted
eventually health_says 'repair fetched 2 lost chunks'
reads deleted
ok 'a deleted chunk file comes back'
