#!/usr/bin/env bash
# A restore also repairs content that was renamed or uploaded again since the backup, and the repair lasts.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
export CHUNK_SIZE_MB=1 GC_GRACE_SECS=1 HISTORY_DAYS=0 INVENTORY_INTERVAL_SECS=2

restore() { kepler backup restore "n1:$work/usb/repo" --password-file password; }
api() { curl --silent --show-error --fail --oauth2-bearer "$KEPLER_TOKEN" "${@:2}" "$KEPLER_URL$1"; }
is_collected() { [ -z "$(find kepler-data/n1 -type f -name "$1*")" ]; }

cluster 3
kepler cluster redundancy 2+1 --wait
head -c 1300000 /dev/urandom >half
head -c 1400000 /dev/urandom >film
cat half half >whole
kepler put --quiet whole parts
kepler put --quiet film old
eventually has_only_shards
cheap_repository usb/repo
kepler backup add usb "n1:$work/usb/repo" --password-file password >/dev/null
kepler backup run usb --wait
kepler backup remove usb

upload=/v1/uploads/$(api /v1/uploads --json '{"name": "parts"}' | jq --raw-output .id)
api "$upload/[1-2]" --request PUT --data-binary @half >/dev/null
api "$upload/complete" --json '{"parts": 2}' >/dev/null
restore | grep -F '2 already there, 0 failed'
ok 'the same bytes in uneven chunks are already there'

# More names than the restore handles at a time come before the renamed file.
api '/v1/files/other-[1-40]' --request PUT --data other >/dev/null
kepler mv old renamed
eventually has_only_shards
crash 2 3
eventually kepler cluster forget --lost n2 n3
eventually kepler put --quiet --force password probe
restore
kepler cat parts | cmp - whole
ok 'uneven chunks are repaired'

kepler rm old
for _ in first second; do
  garbage=$(head -c 300000 /dev/urandom | kepler put --json - garbage | jq --raw-output .cid)
  kepler rm garbage
  eventually is_collected "$garbage"
done
kepler cat renamed | cmp - film
ok 'a renamed file keeps its chunks when the restored duplicate is deleted'
