#!/usr/bin/env bash
# Alerts come once for a fault and once for its end, also from a node without a majority.
. "$(dirname "$0")/lib.sh"
start_server
cluster 3
server=http://127.0.0.1:8000
# has COUNT FILE WORDS: whether so many messages have these words.
has() { [ "$(grep -c "$3" "$2")" = "$1" ]; }

id=$(kepler alert add $server/moved/secret-topic --json | jq -r .id)
refuses 'redirects are not followed' kepler alert test "$id"
kepler alert remove "$id"
for kind in ntfy slack; do kepler alert add $server/$kind/secret-topic --after 10s; done
kepler alert add $server/heartbeat/secret-topic --heartbeat --after 10s
refuses 'has this URL already' kepler alert add $server/ntfy/secret-topic
kepler alert test
eventually grep healthy heartbeat

crash 3
eventually grep 'n3 .*kepler doctor' slack
start 3
eventually has 1 ntfy 'healthy again'
has 1 ntfy 'is degraded' || fail "$(cat ntfy)"
ok 'a fault and its end are reported once'

export KEPLER_URL=http://127.0.0.1:3003
for number in {4..16}; do kepler alert add "$server/other/$number" >/dev/null; done
refuses 'at most 16' kepler alert add $server/other/17
crash 1 2
eventually has 1 ntfy 'cannot read or write.*reported by n3'
if grep -raF secret-topic kepler-data ./*.log <(kepler alert list --json); then fail 'a URL shows'; fi
ok 'a node without a majority reports that'
