#!/usr/bin/env bash
# On three nodes, a problem and its end are announced beside another one, also by a node without a majority.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
start_server
cluster 3
server=http://127.0.0.1:8000

id=$(kepler alert add $server/moved/secret-topic --json | jq -r .id)
refuses 'redirects are not followed' kepler alert test "$id"
kepler alert remove "$id"
for kind in ntfy slack; do kepler alert add $server/$kind/secret-topic --after 4s; done
kepler alert add $server/heartbeat/secret-topic --heartbeat --after 4s
refuses 'has this URL already' kepler alert add $server/ntfy/secret-topic
kepler alert test
eventually grep healthy heartbeat

kepler scrub --pause
eventually announced started ntfy 'scrubbing is paused on n1'
eventually grep 'Guide: .*/settings/guide?problem=[a-z]' ntfy
crash 3
eventually announced started slack 'n3 is'
eventually grep 'n3 stopped answering.*Saving works' slack
start 3
eventually announced resolved ntfy 'n3 '
kepler scrub --resume
eventually grep 'Resolved:.*KeplerFS on n[1-3]\.' ntfy
[ "$(announced started ntfy 'scrubbing is paused on n1' | wc -l)" = 1 ] || fail "$(cat ntfy)"
ok 'a second problem and its end are announced, and the first only once'

export KEPLER_URL=http://127.0.0.1:3003
for number in {4..16}; do kepler alert add "$server/other/$number" >/dev/null; done
refuses 'at most 16' kepler alert add $server/other/17
crash 1 2
eventually grep 'What to do: Check the network of n3 first.*Check the power.*Saving does not work.*too few machines answer.*KeplerFS on n3' ntfy
if grep 'Saving does not work.*KeplerFS on n3' ntfy | grep -E 'home replicas|of the roster'; then fail 'a message has jargon'; fi
if grep -raF secret-topic kepler-data ./*.log <(kepler alert list --json); then fail 'a URL shows'; fi
ok 'a node without a majority reports that'
