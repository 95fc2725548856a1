#!/usr/bin/env bash
# Three unequal nodes of a release keep their number of copies, their ring, their sealed packs and their database copy.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
. "$root/tests/vectors/lib.sh"
tar --extract --gzip --file "$root/tests/vectors/${ARCHIVE:-unequal-1}.tar.gz"
[ ! -e node-a.disk/database-stamp ] || cp node-a.disk/database-stamp recorded-stamp
configure_recorded 1 node-a
configure_recorded 2 node-b
configure_recorded 3 node-c

api() { curl --fail --silent --show-error "$KEPLER_URL/v1/$1"; }

kepler-node export node-a.disk --to exported
diff --recursive files exported/files
ok 'the database copy and its packs have every file'

# Without the copies and the other nodes, only the sealed pack has these chunks.
rm -r node-a.disk/database-copies
CAPACITY=3GB CHUNK_DIRS=$PWD/node-a.disk START_PROBE=healthz start 1
eventually api files/files/tiny
for file in files/*; do api "files/$file" | cmp - "$file"; done
ok 'the node serves its sealed pack'

for number in 2 3; do configure $number SEEDS=127.0.0.1:9711; done
CAPACITY=1GB start 2 3
eventually alive 3 kepler
eventually kepler put --force --durability all password new
api cluster | jq '.roster | {members, copies, voters, redundancy}' | diff roster.json -
has_recorded_ring() { api ring | jq --raw-output '.tokens[].node' | sort | uniq -c | diff tokens.txt -; }
eventually has_recorded_ring
ok 'the roster keeps its copies and tokens, and the cluster takes writes'

# Releases before 0.6.0 write no stamp. A node never replaces one that it cannot read.
if [ -e recorded-stamp ]; then
  has_new_stamp() { ! cmp --silent recorded-stamp node-a.disk/database-stamp; }
  eventually has_new_stamp
  ok 'the node reads its stamp, and renews it'
fi
