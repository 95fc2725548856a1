#!/usr/bin/env bash
# Small files leave a full system disk for a chunk disk, and each disk still restores them.
. "$(dirname "$0")/../../harness/shell/disks.sh"
mount -t tmpfs -o size=80m tmpfs system
mkdir second
start 1
store_files row 50 15000
store_files packed 100 60000
crash 1
leave_free 1
export CHUNK_DIRS=$work/disk DATABASE_COPY_INTERVAL_SECS=0
start 1
eventually has_made_way
rm system/filler
eventually test -e system/node/ballast
serves_files
ok 'a full data directory makes way once the node has a chunk disk'

leave_free 30
for batch in a b c; do
  store_files "more-$batch" 150 65000
  eventually has_made_way
done
crash 1
exports_files system/node disk
ok 'it takes more small files than it has room for'

export CHUNK_DIRS=$work/disk,$work/second DATABASE_COPY_INTERVAL_SECS=1
start 1
kepler disk drain "$work/disk" >/dev/null
rm -r disk
serves_files
eventually compgen -G 'second/database-copies/*.db'
crash 1
# A small chunk that arrives faster than packs move gets a file of its own, which the drain may put on either disk.
mkdir own-files
mv system/node/chunks own-files
exports_files second own-files
ok 'a drain moves them, and one disk is enough to export all packs'
