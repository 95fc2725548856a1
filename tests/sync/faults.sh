#!/usr/bin/env bash
# Two-way sync behind a proxy that fails, and with a node that is full.
. "$(dirname "$0")/lib.sh"
CAPACITY=8MiB member_cluster 1
start_gateway

# Two uploads overlap, since each waits for the end of its body.
make_conflict() {
  local uploads=() text
  for text in one two; do
    { echo $text && sleep 0.5; } | api /v1/files/shared/note --upload-file - &
    uploads+=($!)
  done
  wait "${uploads[@]}"
  api /v1/stat/shared/note | jq --exit-status '.versions | length == 2'
}
eventually make_conflict
echo 'unanimous .' >faults
proxied once a
hidden=$(printf 'one\ntwo\n' | grep -vxf a/note)
echo edited >a/note
proxied once a
once b a
holds a/note edited
holds a/note\ \(conflict* "$hidden"
rm a/note\ * && once a b
ok 'an upload keeps a concurrent version that its client has not seen'
