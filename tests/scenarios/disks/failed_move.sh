#!/usr/bin/env bash
# A pack that cannot leave a crowded data directory is reported, holds up no other, and moves once it can.
. "$(dirname "$0")/../../harness/shell/disks.sh"
mount -t tmpfs -o size=80m tmpfs system
start 1
store_files packed 100 60000
crash 1
export CHUNK_DIRS=$work/disk DATABASE_COPY_INTERVAL_SECS=1
start 1

# The packs of the data directory, the oldest first.
packs() { find system/node/sealed-packs -type f -printf '%T@ %f\n' | sort -n | cut -d' ' -f2; }
has_only() { [ "$(packs)" = "$1" ]; }

eventually compgen -G 'disk/database-copies/*.db'
[ "$(packs | wc -l)" -gt 1 ]
first=$(packs | sed -n 1p)
obstacle=disk/chunks/$first.tmp
mkdir "$obstacle"
leave_free 20
eventually has_only "$first"
eventually grep 'move small chunks out of the data directory' n1.log
serves_files
ok 'a pack that cannot be written stays readable, and the next one moves'

rmdir "$obstacle"
eventually has_only ''
serves_files
ok 'it follows without new writes or a restart'
