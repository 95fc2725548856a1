#!/usr/bin/env bash
# A dump takes little room on the nodes that compress, is repaired there, and is read back from either form.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
seq --format "INSERT INTO samples VALUES (%.0f, 'measured at room temperature');" 80000 >dump.sql
size=$(stat --format %s dump.sql)

stored() { find "kepler-data/n$1/chunks" -type f -name 'baf*' -printf '%s\n' | awk '{ sum += $1 } END { print sum + 0 }'; }
download() { curl --fail --silent --show-error --oauth2-bearer "$api_token" "http://127.0.0.1:300$1/v1/files/dump.sql" "${@:2}"; }
has_room_counted() {
  [ "$(kepler status --json | jq --compact-output '[.cluster.members[] | (.saved // 0) > 0, .used < 1000000]')" = '[true,true,true,true,false,false]' ]
}

configure 3 COMPRESSION=off
cluster 3
kepler put --durability all dump.sql dump.sql
(($(stored 1) < size / 5 && $(stored 2) == $(stored 1) && $(stored 3) == size)) || fail "the copies take $(stored 1), $(stored 2) and $(stored 3) bytes"
for number in 1 2 3; do
  download "$number" | cmp - dump.sql
  download "$number" --range 4194300-4194309 | cmp --ignore-initial 0:4194300 --bytes 10 - dump.sql
done
eventually has_room_counted
grep --quiet 'Compression saves' <(kepler status)
ok 'only the nodes that compress store frames, and status says what that saves'

file=$(find kepler-data/n2/chunks -type f -name 'baf*' -print -quit)
cp "$file" intact
printf rotten | dd of="$file" bs=1 seek=100 conv=notrunc status=none
download 2 | cmp - dump.sql
eventually cmp --silent "$file" intact
ok 'a read finds a rotten frame, and repair replaces the file'

crash 1 2 3
kepler-node export kepler-data/n2 --to exported
cmp exported/dump.sql dump.sql
ok 'an export reads compressed files'
