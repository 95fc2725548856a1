#!/usr/bin/env bash
# The change feed: permissions, cursors, long polls and their cap, and `kepler watch`.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 3
put() { echo "$RANDOM" | kepler put --quiet --url http://127.0.0.1:3002 - "$1"; }
now() { api /v1/changes | jq -r .cursor; }
in_flight() { [ "$(metric requests_in_flight)" -gt "$1" ]; }

for name in kept replaced deleted moved; do put shared/$name; done
eventually caught_up 1
first=$(now) cursor=$first
api '/v1/files?prefix=shared/' | jq '.files[] | {name, file: .}' >known
put shared/replaced
put shared/new
admin put secret
kepler rm shared/deleted
kepler mv shared/moved shared/there
eventually caught_up 1
while api "/v1/changes?prefix=shared/&limit=2&cursor=$cursor" >page; do
  jq '.changes[]' page >>known
  cursor=$(jq -r .cursor page)
  [ "$(jq .more page)" = true ] || break
done
diff <(jq --slurp '[INDEX(.name)[].file | values] | sort_by(.name)' known) <(api '/v1/files?prefix=shared/' | jq .files)
diff <(api "/v1/changes?cursor=$first") <(KEPLER_URL=http://127.0.0.1:3002 api "/v1/changes?cursor=$first")
KEPLER_URL=http://127.0.0.1:3002 refuses 410 api "/v1/changes?cursor=${cursor%.*}.0"
refuses 410 api '/v1/changes?cursor=1.0'
refuses 400 api '/v1/changes?cursor=x'
ok 'a listing plus the feed equals a later listing, through any node'

key=$(new_member ben --read shared)
eventually caught_up 2
for node in 1 2; do
  KEPLER_TOKEN=$key KEPLER_URL=http://127.0.0.1:300$node api "/v1/changes?cursor=$first" |
    jq -e '[.changes[].name | split("/")[0]] | unique == ["ben", "shared"]'
done
KEPLER_TOKEN=$key refuses 401 api "/v1/changes?cursor=$(now)&wait=55" &
eventually in_flight 1
admin kepler key revoke "${key%%.*}"
put shared/later
wait $!
ok 'a key sees only its names, and none once it is revoked'

# Each of anna's two keys asks 33 times, with the cursor of another node.
eventually caught_up 1
cursor=$(KEPLER_URL=http://127.0.0.1:3002 now)
app=$(api /v1/keys --json '{"grants": []}' | jq -r '.id + "." + .secret')
polls=()
for token in "$KEPLER_TOKEN" "$app"; do
  KEPLER_TOKEN=$token api "/v1/changes?cursor=$cursor&wait=55&limit=[1-33]" --parallel --parallel-immediate --no-progress-meter \
    >"polls.${#polls[@]}" 2>>refusals &
  polls+=($!)
done
has_two_refusals() { [ "$(grep -c 429 refusals)" = 2 ]; }
eventually has_two_refusals
admin api "/v1/changes?cursor=$first&wait=55" >/dev/null
put shared/wake
wait "${polls[@]}" || true
[ "$(grep -o '"changes":\[{"name":"shared/wake"' polls.* | wc -l)" = 64 ]
ok 'a write wakes all long polls, and a user who has reached their cap holds up no other'

kepler watch shared --cursor now >begun &
eventually grep watching begun
kill $!
cursor=$(jq -r .cursor begun)
crash 1
put shared/meanwhile
start 1
kepler watch shared --cursor "$cursor" >lines &
eventually grep shared/meanwhile lines
kepler rm shared/kept
DEVICE=${KEPLER_TOKEN%%.*} eventually jq -se '.[-1] | .name == "shared/kept" and .deleted and .by == env.DEVICE and .version != ""' lines
if grep watching lines; then fail 'the watch did not resume'; fi
crash 1
eventually grep watching lines
ok 'a watch resumes after a restart, and reports the gap of a failover'
