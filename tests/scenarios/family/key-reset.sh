#!/usr/bin/env bash
# `kepler key reset`: crashes between its writes, the caller's login, and what nodes hold only in memory.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand strace
export REPLICATION_FACTOR=2

laptop() { env -u KEPLER_TOKEN -u KEPLER_URL kepler "$@"; }
redeem() { curl --fail-with-body --silent --json "{\"code\": \"${1#*signin=}\"}" "$KEPLER_URL/v1/signins/redeem"; }

has_all_secrets() {
  kepler alert test "$alert"
  kepler backup snapshots usb
  rm -f config/kepler/login.json
  laptop login "$KEPLER_URL" <<<"$api_token"
  jq --exit-status .cluster.certificate config/kepler/login.json
} >/dev/null

# reset_until NUMBER: resets the keys, and kills the node when it has made so many commits. Fails if that came first.
reset_until() {
  local tracer status=0
  : >tracing
  strace --follow-forks --attach "$(<n1.pid)" --output /dev/null --trace fsync,fdatasync \
    --inject "fsync,fdatasync:signal=KILL:when=$1" 2>tracing &
  tracer=$!
  eventually grep attached tracing
  api POST key-reset "$(api GET key-reset | jq '{generation}')" >outcome || status=$?
  [ "$status" != 22 ] || fail "the reset was refused: $(cat outcome)"
  crash 1 2>/dev/null
  wait "$tracer"
  start 1
  return "$status"
}

cluster 1
setup_code=$(api POST setup-code | jq --raw-output .code)
kepler key reset --yes
refuses 'has ended' redeem "$setup_code"
ok 'a setup link ends'

start_server
alert=$(kepler alert add http://127.0.0.1:8000/ntfy --json | jq --raw-output .id)
cheap_repository usb/kepler
kepler backup add usb "n1:$work/usb/kepler" --password-file password >/dev/null
kepler backup run usb --wait
keys=("$(new_member anna --admin)")
kepler key create --id wiki --secret-file password --read wiki/
has_all_secrets
commits=1
until reset_until "$commits"; do
  has_all_secrets
  if health_says 'reset of the keys has not finished'; then touch reported; fi
  keys+=("$(new_token '{"grants": [{"right": "read", "on": "/"}]}')")
  commits=$((commits + $(scaled 1 7)))
done
has_all_secrets
[ -e reported ] || fail 'health never reported the interrupted reset'
if health_says 'has not finished'; then fail 'health reports a finished reset'; fi
for key in "${keys[@]}"; do refuses '"status":401' by "$key" api GET me; done
kepler backup set usb --resume
kepler backup run usb --wait
ok "crashes within $commits commits lose no secret, and a repeat finishes the reset"

start 2
eventually alive 2 kepler
eventually caught_up 2
eventually kepler health
device=$(new_member ben --admin)
laptop login http://127.0.0.1:3002 <<<"$device"
crash 2
temporary=$(redeem "$(kepler open)" | jq --raw-output .token)
by "$temporary" api GET me
start 2
eventually laptop key reset --dry-run
laptop key reset --yes
for key in "$temporary" "$device"; do refuses '"status":401' by "$key" api GET me; done
for port in 3001 3002; do laptop --url "http://127.0.0.1:$port" user list; done
ok "another node's temporary key ends, and the caller's login keeps working"

invitation=$(api POST invitations '{}' | jq --raw-output .invitation)
XDG_CONFIG_HOME=$work/new env -u CLUSTER_KEY -u KEPLER_TOKEN -u KEPLER_URL \
  kepler join --user --name stranger --address 127.0.0.1 "$invitation"
used=$(api GET key-reset | jq --compact-output .review.used_invitations)
[[ $used == *stranger* ]]
[ "$(kepler key reset --yes --json | jq --compact-output .review.used_invitations)" = "$used" ]
ok 'the reset lists a used invitation with the time of its use'
