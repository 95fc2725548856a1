#!/usr/bin/env bash
# Ctrl-C ends a call on a mount whose node is silent, and loses nothing that was written.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand python3
demand_device /dev/fuse
member_cluster 1
mkdir drive
echo text | kepler put --quiet - shared/notes
head --bytes 3M /dev/urandom | kepler put --quiet - shared/film
kepler mount $store drive

python3 "$root/tests/scenarios/sync/mount_interrupts.py" "$(<n1.pid)"
is_stored() { [ "$(api "/v1/files/shared/$1")" = "$2" ]; }
eventually is_stored synced written
eventually is_stored killed written
api /v1/files/shared/film | cmp - drive/film
ok 'interrupted calls end, and their data is uploaded later'
