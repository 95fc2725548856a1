#!/usr/bin/env bash
# While one of two machines is off, people at home sign in to read.
. "$(dirname "$0")/../../harness/shell/family.sh"
export TRUSTED_PROXIES=127.0.0.1 REPLICATION_FACTOR=2
cluster 1
start 2
eventually alive 2 kepler
eventually curl --fail --silent --request POST "$KEPLER_URL/v1/login-certificate"

laptop() { env -u KEPLER_TOKEN -u KEPLER_URL kepler "$@"; }
# post PATH JSON CURL-FLAG...: a request without a key.
post() { curl --fail-with-body --silent --json "$2" "${@:3}" "$KEPLER_URL/v1/$1"; }
# sign_in PASSWORD CURL-FLAG...
sign_in() { post sessions "{\"user\": \"anna\", \"password\": \"$1\"}" "${@:2}"; }
# redeem LINK CURL-FLAG...
redeem() { post signins/redeem "{\"code\": \"${1#*signin=}\"}" "${@:2}"; }
abroad=(--header 'X-Forwarded-For: 198.51.100.7')

device=$(new_member anna)
store anna/a other/b
crash 1
mkdir old
cp kepler-data/n1/kepler.db* old/
start 1
KEPLER_URL=http://127.0.0.1:3002 eventually by "$device" api POST password '{"current": "correct horse", "new": "battery staple"}'
crash 2

laptop login "$KEPLER_URL" --user anna <<<'battery staple' 2>notes
grep 'can only read' notes
[ "$(laptop cat anna/a)" = anna/a ]
refuses other/b laptop cat other/b
refuses wrong-password sign_in 'correct horse'
refuses '"status":503' sign_in 'battery staple' "${abroad[@]}"
link=$(kepler open)
refuses '"status":401' redeem "$link" "${abroad[@]}"
refuses '"status":401' redeem "${link}0"
owner=$(redeem "$link" | jq --raw-output .token)
refuses 'already used' redeem "$link"
[ "$(by "$owner" api GET me | jq --compact-output .grants)" = '[{"right":"read","on":"/"}]' ]
browser=$(redeem "$(laptop open)" | jq --raw-output .token)
link=$(by "$browser" kepler open)
by "$browser" api DELETE "keys/${browser%.*}"
refuses '"status":401' redeem "$link"
refuses revoked by "$browser" kepler ls
ok 'the current password and a link sign in, but only from home'

start 2
eventually store anna/c
reader=$(jq --raw-output .token config/kepler/login.json)
refuses 'can only read' laptop put password anna/d
refuses 'can only read' laptop open
refuses 'login was temporary' laptop --url http://127.0.0.1:3002 ls
refuses 'can only read' by "$reader" api POST keys '{"grants": []}'
refuses 'can only read' by "$reader" api DELETE "keys/${device%.*}"
by "$device" api POST signouts '{}'
refuses revoked laptop ls
ok 'the key gains nothing when the other machine is back, and ends with a sign-out'

crash 1 2
START_PROBE=healthz start 1
eventually sign_in 'battery staple'
[ "$(by "$(jq --raw-output .token attempt)" kepler cat anna/a)" = anna/a ]
refuses revoked by "$owner" kepler ls
crash 1
rm kepler-data/n1/kepler.db*
cp old/* kepler-data/n1/
START_PROBE=healthz start 1
eventually kepler ls
refuses '"status":503' sign_in 'correct horse'
ok 'a restarted node signs people in, unless its database is an old copy'
