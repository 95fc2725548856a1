#!/usr/bin/env bash
# The change feed: permissions, cursors, long polls and their cap, and `kepler watch`.
. "$(dirname "$0")/lib.sh"
cluster 3
put() { echo "$RANDOM" | kepler put --quiet --url http://127.0.0.1:3002 - "$1"; }
now() { api /v1/changes | jq -r .cursor; }
in_flight() { [ "$(metric requests_in_flight)" -gt "$1" ]; }

for name in kept replaced deleted moved; do put in/$name; done
first=$(now) cursor=$first
api '/v1/files?prefix=in/' | jq '.files[] | {name, file: .}' >known
put in/replaced && put in/new && put secret
kepler rm in/deleted && kepler mv in/moved in/there
while api "/v1/changes?prefix=in/&limit=2&cursor=$cursor" >page; do
  jq '.changes[]' page >>known
  cursor=$(jq -r .cursor page)
  [ "$(jq .more page)" = true ] || break
done
diff <(jq --slurp '[INDEX(.name)[].file | values] | sort_by(.name)' known) <(api '/v1/files?prefix=in/' | jq .files)
KEPLER_URL=http://127.0.0.1:3002 refuses 410 api "/v1/changes?cursor=$cursor"
refuses 410 api '/v1/changes?cursor=1.0'
refuses 400 api '/v1/changes?cursor=x'
ok 'a listing plus the feed equals a later listing'

key=$(key_for in/)
KEPLER_TOKEN=$key api "/v1/changes?cursor=$first" | jq -e '[.changes[].name[:3]] | unique == ["in/"]'
KEPLER_TOKEN=$key refuses 401 api "/v1/changes?cursor=$(now)&wait=55" &
eventually in_flight 1
kepler key revoke "${key%%.*}"
put in/later
wait $!
ok 'a key sees only its names, and none once it is revoked'

cursor=$(now)
api "/v1/changes?cursor=$cursor&wait=55&limit=[1-256]" --parallel --parallel-immediate --parallel-max 256 --no-progress-meter >polls &
eventually in_flight 256
refuses 429 api "/v1/changes?cursor=$cursor&wait=55"
put in/wake
wait $!
[ "$(grep -o '"changes":\[{"name":"in/wake"' polls | wc -l)" = 256 ]
ok 'a write wakes all long polls, which have a cap'

kepler watch in --cursor now >begun &
eventually grep watching begun
kill $!
cursor=$(jq -r .cursor begun)
crash 1
put in/meanwhile
restart 1
kepler watch in --cursor "$cursor" >lines &
eventually grep in/meanwhile lines
kepler rm in/kept
eventually jq -se '.[-1] | .name == "in/kept" and .deleted and .by == "root" and .version != ""' lines
if grep watching lines; then fail 'the watch did not resume'; fi
crash 1
eventually grep watching lines
ok 'a watch resumes after a restart, and reports the gap of a failover'
