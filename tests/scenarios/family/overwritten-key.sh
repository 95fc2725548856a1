#!/usr/bin/env bash
# The shortcuts after a theft: the cluster key is overwritten, and the keys are reset without a new API token.
. "$(dirname "$0")/../../harness/shell/second-factor.sh"
export REPLICATION_FACTOR=2

saved() { env -u KEPLER_TOKEN -u KEPLER_URL kepler "$@"; }
ben_logs_in() { XDG_CONFIG_HOME=$work/ben saved login "$KEPLER_URL" --user ben <password 2>&1; }
lacks_problem() { api GET health | jq --exit-status --arg kind "$1" 'all(.problems[]?; .kind != $kind)'; }
summary_says() { grep -qF "$1" <(api GET summary); }
is_reset_refused() { grep -F "$1" <(kepler key reset --dry-run 2>&1); }
actions() { jq --raw-output '[.remedies[].action | select(test("^(link|replace|run)-"))] | join(" ")'; }
advises() { [ "$(api GET summary | jq .summary | actions)" = "$1" ]; }

# restart_with CLUSTER-KEYS
restart_with() {
  crash 1
  CLUSTER_KEY=$1 start 1
}

cheap_repository usb/kepler
cluster 2
old_key=$CLUSTER_KEY
new_key=$(kepler key generate)
start_server
alert=$(kepler alert add http://127.0.0.1:8000/ntfy --json | jq --raw-output .id)
kepler backup add usb "n1:$work/usb/kepler" --password-file password >/dev/null
kepler backup run usb --wait
anna=$(new_member anna --admin)
enrol ben
saved login "$KEPLER_URL" <<<"$api_token"

crash 1 2
CLUSTER_KEY=$new_key start 1 2
eventually summary_says 'Nobody can sign in'
health_says 'put the old key back'
refuses 'kepler key reset' sign_in anna
ok 'health, the summary and a refused sign-in explain an overwritten key'

crash 2
CLUSTER_KEY=$new_key,$(kepler key generate) start 2
eventually is_reset_refused 'n2 may: it has another CLUSTER_KEY'
crash 2
eventually kepler cluster forget --lost n2
eventually kepler key reset --dry-run
lacks_problem lock-out-unfinished
saved logout
saved login "$KEPLER_URL" <<<"$api_token"
saved key reset --yes --json >outcome 2>warnings
[ "$(actions <outcome)" = 'link-admin replace-backup replace-alert' ]
advises 'link-admin replace-backup replace-alert'
refuses '"status":401' by "$anna" api GET me
ok 'the reset starts anew once no member may have the old key, and lists what is left'

[[ $(ben_logs_in) == *'second factor was removed'* ]]
sign_in ben | jq --raw-output .token >ben.key
enrol ben
as ben api GET second-factors | jq --exit-status '.removed_by_reset == false'
ok 'a user is told of the removed second factor until there is a new one'

kepler alert add http://127.0.0.1:8000/other
refuses 'does not decrypt' api POST "alerts/$alert"
restart_with "$new_key,$old_key"
eventually lacks_problem keys-at-risk
restart_with "$new_key"
kepler alert test "$alert"
kepler backup snapshots usb
refuses '"status":401' by "$anna" api GET me
ok 'the old key brings back the stored secrets, and no access key'

kepler backup remove usb
kepler alert remove "$alert"
kepler user link anna
advises ''
ok 'each entry of the list ends when it is done'

grep 'n2 is not locked out' warnings
api_token=$(kepler key generate)
KEPLER_TOKEN=$api_token
restart_with "$new_key"
health_says 'n2 is not locked out'
kepler key reset --yes
lacks_problem lock-out-unfinished
ok 'a lock-out is unfinished until a reset follows the new key and the new token'
