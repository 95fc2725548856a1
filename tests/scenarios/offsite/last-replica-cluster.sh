#!/usr/bin/env bash
# A backup on one node's disk replaces the shards that others have lost, and the repair lasts.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
export CHUNK_SIZE_MB=1 GC_GRACE_SECS=1 HISTORY_DAYS=0 INVENTORY_INTERVAL_SECS=2 SCRUB_INTERVAL_SECS=3

is_collected() { [ -z "$(find kepler-data/n1 -type f -name "$1*")" ]; }

cluster 3
kepler cluster redundancy 2+1 --wait
head -c 300000 /dev/urandom >photo
cid=$(kepler put --json photo photo | jq --raw-output .cid)
eventually has_only_shards
cheap_repository usb/repo
kepler backup add usb "n1:$work/usb/repo" --password-file password >/dev/null
eventually backup_has '.complete_at and .running == null'
kepler cp photo copy

crash 3
find kepler-data/n2 -type f -name "$cid*" -delete
if [ "${FULL:-}" = 1 ]; then
  eventually health_says '1 chunk has too few shards'
  # Several turns of the worker.
  sleep 20
  if grep -F 'fetched a lost chunk' n1.log; then fail 'the backup was read while a holder was only off'; fi
fi
find kepler-data/n3 -type f -name "$cid*" -delete
start 3
KEPLER_URL=http://127.0.0.1:3002 eventually health_says 'repair fetched 1 lost chunk from the backup usb'
kepler cat photo | cmp - photo
ok "lost shards come back from another node's disk"

crash 2 3
eventually kepler cluster forget --lost n2 n3
eventually health_says 'repair fetched 2 lost chunks'
kepler rm photo
for _ in first second; do
  garbage=$(head -c 300000 /dev/urandom | kepler put --json - garbage | jq --raw-output .cid)
  kepler rm garbage
  eventually is_collected "$garbage"
done
kepler cat copy | cmp - photo
health_says 'repair fetched 2 lost chunks' || fail 'the chunk was collected, and fetched once more'
ok 'the only survivor gets the chunk back, and keeps it for every file that has it'
