#!/usr/bin/env bash
# With one of two machines off, a sync can read but not save.
. "$(dirname "$0")/../../harness/shell/sync.sh"
export REPLICATION_FACTOR=2
member_cluster 2
mkdir a
echo old >a/note
once a
crash 2
seq 3 | split --lines 1 - a/
is_offline() {
  ! once a && jq --exit-status '.state == "offline" and .pending.count == 3 and .failed.count == 0' \
    <(kepler sync --status a --json || true)
}
eventually is_offline
start 2
eventually once a
says a 'up to date'
ok 'saves are pending, not failed, until the cluster can take them'
