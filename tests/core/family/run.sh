#!/usr/bin/env bash
# `kepler run` founds, joins and restarts nodes as a container does, here as plain processes.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
unset KEPLER_URL KEPLER_TOKEN

# become NUMBER VARIABLE=VALUE...: replaces this shell with `kepler run` on the volume vNUMBER.
become() {
  exec env -i BIND_ADDR=0.0.0.0 ADVERTISE_ADDR=127.0.0.1 "DATA_DIR=$work/v$1" "XDG_CONFIG_HOME=$work/v$1/.config" \
    "HTTP_PORT=300$1" "GOSSIP_PORT=400$1" "TRANSFER_PORT=500$1" "${@:2}" "$built/kepler" run
}
attempt() { (become "$@"); }
up() {
  become "$@" >"n$1.log" 2>&1 &
  echo $! >"n$1.pid"
  START_PROBE=healthz eventually is_ready_or_gone "$1" "300$1"
  is_running "$1" || fail "n$1 has exited: $(cat "n$1.log")"
}
at() { XDG_CONFIG_HOME=$work/v$1/.config kepler "${@:2}"; }
notes_new_cluster() { grep -F 'nas still has NEW_CLUSTER' <(at 2 health); }

refuses 'mount its volume' attempt 1 NODE_ID=nas NEW_CLUSTER=no
for value in yes True on 1; do refuses 'set NODE_ID' attempt 1 "NEW_CLUSTER=$value"; done
refuses 'INVITATION_FILE has no effect' attempt 1 NODE_ID=nas INVITATION_FILE=password
refuses 'combined with SEEDS' attempt 1 NODE_ID=nas NEW_CLUSTER=yes SEEDS=127.0.0.1:4002
refuses 'malformed' attempt 1 NODE_ID=nas NEW_CLUSTER=yes INVITATION=hello
[ -z "$(ls -A v1)" ] || fail 'a refused start has left files'
up 1 NODE_ID=nas NEW_CLUSTER=yes
eventually grep -q '/settings/setup#signin=' n1.log
at 1 put password kept
ok 'a cluster is founded only on request'

invitation=$(at 1 invite)
refuses 'set another NODE_ID' attempt 2 NODE_ID=nas "INVITATION=$invitation"
up 2 NODE_ID=attic "INVITATION=$invitation"
eventually alive 2 at 2
eventually notes_new_cluster
refuses 'its volume is missing' attempt 3 NODE_ID=attic "INVITATION=$invitation"
ok 'an invitation admits one volume'

refuses 'needs the folder as a volume' at 1 backup add usb "attic:$work/usb" </dev/null
KEPLER_CONTAINER=yes DATA_DIR=$work/v1 refuses "container's environment" at 1 init --user
ok 'advice fits a container'

crash 1 2
mv v1/kepler.env secrets
refuses 'lacks its secrets' attempt 1 NODE_ID=nas NEW_CLUSTER=yes
cp secrets v1/kepler.env
up 2 "INVITATION=$invitation"
if grep 'asking' n2.log; then fail 'a used invitation was presented again'; fi
up 1 NEW_CLUSTER=yes INVITATION=hello
cmp secrets v1/kepler.env
eventually alive 2 at 2
at 2 cat kept | cmp - password
ok 'the volume goes before leftover variables'

up 3 NODE_ID=shed "INVITATION=$(at 1 invite)"
eventually alive 3 at 3
crash 1
sed -i "s/^CLUSTER_KEY=.*/CLUSTER_KEY=$(kepler key generate)/" v1/kepler.env
is_founder_dead() { at 2 cluster status --json | grep '"status":"dead"'; }
eventually is_founder_dead
up 1 "INVITATION=$(at 2 invite)"
grep -qxF "$(grep ^CLUSTER_KEY= secrets)" v1/kepler.env || fail "the key was not renewed: $(cat n1.log)"
eventually alive 3 at 1
if notes_new_cluster; then fail 'the note outlives the variable'; fi
ok 'a new invitation renews an outdated key'

at 3 cluster leave --fewer-copies
wait "$(<n3.pid)"
refuses 'has left its cluster' attempt 3
refuses 'has left its cluster' attempt 3 "INVITATION=$(<v3/join.used)"
up 3 "INVITATION=$(at 1 invite)"
eventually alive 3 at 3
ok 'a machine that has left returns only with a new invitation'

first_secrets=$(grep -E '^(CLUSTER_KEY|API_TOKEN)=' v1/kepler.env)
crash 2
up 2 "$(grep ^API_TOKEN= v2/kepler.env)"
eventually alive 3 at 1
stolen=$(sed -n 's/^NODE_ID=//p' v3/kepler.env)
DATA_DIR=$work/v1 HTTP_PORT=3001 eventually at 1 cluster lock-out "$stolen" --yes
if grep -xF "$first_secrets" v{1,2}/kepler.env; then fail 'a volume still has a stolen secret'; fi
if grep 'stolen secrets' n1.log; then fail 'a node warns although its secrets were saved'; fi
ok 'a lock-out replaces the secrets in the volumes of running nodes'

grep -q 'stolen secrets' n2.log || fail 'a stolen token stays in a variable, without a warning'
for name in CLUSTER_KEY_FILE API_TOKEN_FILE; do
  echo "$name=/run/secret" >other.env
  KEPLER_SETTINGS_FILE=other.env DATA_DIR=v1 refuses "$name was not changed" kepler service save-secrets
done
ok 'secrets in variables and secret files are not reported as saved'

up 4 NODE_ID=plain "CLUSTER_KEY=$(kepler key generate)" "API_TOKEN=$api_token"
eventually alive 1 admin kepler --url http://127.0.0.1:3004
[ ! -e v4/kepler.env ] || fail 'settings were saved unasked'
eventually test -e v4/cluster
crash 4
refuses 'another cluster' attempt 4 NODE_ID=plain "INVITATION=$invitation"
ok 'a node that has only variables runs as it is'
