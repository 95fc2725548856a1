#!/usr/bin/env bash
# A saved login follows its cluster, and gives its key to no other server.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand python3 script
cluster 1
saved=config/kepler/login.json

# laptop ARGUMENT...: runs kepler with the saved login.
laptop() { env -u KEPLER_TOKEN -u KEPLER_URL kepler "$@"; }
knows() { laptop ls && grep -F "$1" $saved; }

store docs/a
laptop login 127.0.0.1:3001 <<<"$(kepler key create --read docs/ --json | jq --raw-output '.id + "." + .secret')"
laptop login 127.0.0.1:3001/files/docs <<<"$api_token" 2>said
grep -q 'takes up this login' said
[ "$(jq --raw-output '.url + " " + .token' $saved)" = "$KEPLER_URL $api_token" ]
refuses 'write http://' kepler --url https://127.0.0.1:3001 ls
mkdir -p altered/kepler
jq '.cluster.certificate.public_key |= .[:24] + "00000000" + .[32:]' $saved >altered/kepler/login.json
XDG_CONFIG_HOME=$work/altered refuses 'keys were reset' laptop ls
ok 'only the pinned certificate is accepted'

start 2 3
eventually kepler health
eventually knows 127.0.0.1:3003
mkdir docs
env -u KEPLER_TOKEN -u KEPLER_URL kepler sync --two-way docs kepler:docs --watch >sync.log 2>&1 &
sync=$!
eventually test -e docs/a
crash 1
python3 -m http.server --bind 127.0.0.1 3001 2>stranger.log &
stranger=$!
eventually curl --silent "$KEPLER_URL"
refuses 'kepler logout' laptop login --user anna <password
refuses 'kepler logout' laptop login "$KEPLER_URL/files" <<<"$api_token"
! grep -aE 'v1/(sessions|me)' stranger.log || fail 'a secret went out unencrypted'
kill "$stranger"
wait "$stranger" || true
configure 4 HTTP_PORT=3001
other_cluster 4
echo text | laptop put --quiet - docs/b
eventually test -e docs/b
kill "$sync"
[[ $(laptop open) == http://127.0.0.1:300[23]/* ]]
refuses 'got no key' laptop cluster leave
refuses 'got no key' laptop --url "$KEPLER_URL" ls
refuses cancelled script --quiet --return --command 'kepler login' /dev/null <<<n
XDG_CONFIG_HOME=$work/altered refuses 'kepler logout' laptop login <<<"$api_token"
ok 'commands and the sync go on at machines that joined later, past another cluster'

crash 2 4
configure 2 HTTP_PORT=3001
start 2
refuses 'was n1 when you logged in, but is n2 now' laptop cluster leave --no-wait
laptop --url http://127.0.0.1:3003 disk list
ok 'a command for one node refuses another member at its address'

crash 2 3
CLUSTER_KEY=$(kepler key generate),$CLUSTER_KEY START_PROBE=healthz start 3
eventually laptop cat docs/a
grep -F 127.0.0.1:3002 $saved
refuses 'kepler:' laptop open
ok 'a node that restarts alone with a new cluster key serves the certificate, and one of three signs no one in'
