#!/usr/bin/env bash
# Two-way sync behind a proxy that fails, and with a node that is full.
. "$(dirname "$0")/../../harness/shell/sync.sh"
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
rm a/note\ *
once a b
ok 'an upload keeps a concurrent version that its client has not seen'

for status in 502 504; do
  mkdir a/old
  echo inner >a/old/file
  echo doomed >a/doomed
  once a
  echo "$status (PUT|POST|DELETE) " >faults
  for change in 'echo first >a/note' 'rm a/doomed' "mv a/old a/$status"; do
    eval "$change"
    proxied once a 2>>attempts.log || true
  done
  echo $status >a/note
  : >faults
  proxied once a b
  agree a b
  holds b/note $status
  holds b/$status/file inner
  [ -z "$(find a b -name .kepler -prune -o \( -name '*conflict*' -o -name doomed -o -name old \) -print)" ]
  grep -q "code $status" gateway.log
  ok "writes that get $status are neither lost nor made twice"
done

# approve STATUS: deletes most files in `a`, and approves that while the proxy answers approvals with STATUS.
approve() {
  seq 20 | split --lines 1 - a/x
  once a b
  age a b
  rm a/x*
  refuses paused once a
  kepler sync --resume apply a
  echo "$1 POST /v1/approvals" >faults
}
approve 502
refuses 'was not passed on' proxied once a
once a b
agree a b
approve 403
proxied once a
says a 'was not passed on'
refuses paused once b
kepler sync --resume apply b
ok 'an approval that fails is shown and sent again, and a refused one is shown'

head -c 9M /dev/urandom >a/note
rm a/502/file
refuses note once a
says a 'failed: 1'
once b
holds b/note 504
[ ! -e b/502/file ]
crash 1
start 1
eventually once a b
agree a b
ok 'a full node keeps the old version, takes deletes, and gets the file once it has room'
