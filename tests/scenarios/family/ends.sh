#!/usr/bin/env bash
# Signatures, codes, approvals, invitations and running requests end with their time or their maker.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand openssl
cluster 1
store files/a
anna=$(new_member anna --admin)

new_device() { api POST sessions '{"user": "anna", "password": "correct horse"}' | jq --raw-output .token; }
revoke() { api DELETE "keys/${1%.*}"; }

# get_dated DATE: a request with a version 2 signature in its header.
get_dated() {
  local signature
  signature=$(printf 'GET\n\n\n%s\n/files/a' "$1" | openssl sha1 -hmac "$api_token" -binary | base64)
  curl --fail-with-body --silent --header "Date: $1" --header "Authorization: AWS root:$signature" "$KEPLER_URL/files/a"
}
for format in --rfc-email '+%a, %d %b %Y %T UTC' +%Y%m%dT%H%M%SZ; do
  [ "$(get_dated "$(LC_ALL=C date --utc "$format")")" = files/a ]
done
refuses AccessDenied get_dated 1000000000
ok "a presigned URL's expiry does not pass for a date"

phone=$(new_device)
lost=$(by "$phone" api POST signins '{}' | jq '{code}')
kept=$(by "$anna" api POST signins '{}' | jq '{code}')
revoke "$phone"
refuses '"status":401' api POST signins/redeem "$lost"
api POST signins/redeem "$kept" >/dev/null
ok 'a sign-in link ends with its device'

laptop=$(new_device)
versions=$(api PUT files/files/b b | jq '{versions: [{name, version}]}')
approved() { api POST approvals/find "$versions" | jq '.versions | length'; }
by "$laptop" api POST approvals "$versions"
[ "$(approved)" = 1 ]
revoke "$laptop"
[ "$(approved)" = 0 ]
ok 'an approval ends with its device'

# The settings cannot be written, so a join breaks off after it has got the secrets.
join() {
  mkdir -p new/kepler/kepler.tmp
  XDG_CONFIG_HOME=$work/new kepler join --user "$1"
}
invite() { api POST invitations '{}' | jq --raw-output .invitation; }
invitation=$(by "$anna" invite)
kepler user set anna --revoke /
kepler user set anna --admin
refuses 'was revoked' join "$invitation"
ok 'a promotion revives no invitation'

invitation=$(invite)
for _ in first again; do refuses 'Is a directory' join "$invitation"; done
kepler invite --revoke
refuses 'already used' join "$invitation"
ok 'a used invitation yields no secrets after a revocation'

public=$(new_token '{"kind": "public", "grants": [{"right": "write", "on": "inbox/"}]}')
send_late() {
  eventually grep '100 Continue' upload.log
  revoke "$public"
  echo late
}
upload() { curl --fail-with-body --verbose --upload-file - "$KEPLER_URL/v1/files/inbox/late" 2>upload.log; }
send_late | refuses '"status":401' upload
refuses '"status":404' api GET files/inbox/late
ok 'an anonymous upload ends with the public folder'

# Small buffers make the node wait for a client that pauses.
echo 4096 65536 65536 | tee /proc/sys/net/ipv4/tcp_{r,w}mem >/dev/null
head --bytes 20M /dev/zero | kepler put - files/large
maker=$(new_token '{"grants": [{"right": "admin", "on": "files/"}]}')
reader=$(by "$maker" new_token '{"grants": [{"right": "read", "on": "files/"}]}')
link=$(new_token '{"kind": "link", "grants": [{"right": "read", "on": "files/"}]}')
declare -A downloads
# download NAME PATH CURL-FLAG...: starts one that pauses after its first byte, until the file `resume` exists.
download() {
  (curl --fail --silent "${@:3}" "$KEPLER_URL/$2" | {
    head --bytes 1 >"$1.begun"
    eventually test -e resume
    cat >/dev/null
  }) 2>/dev/null &
  downloads[$1]=$!
  eventually test -s "$1.begun"
}
download file v1/files/files/large --oauth2-bearer "$reader"
download archive v1/archive/files/ --oauth2-bearer "$reader"
download dav dav/files/large --oauth2-bearer "$reader"
download s3 files/large --aws-sigv4 aws:amz:us-east-1:s3 --user "${reader/./:}" --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD'
download expired v1/files/files/large --oauth2-bearer "$link"
revoke "$maker"
api PATCH "shares/${link%.*}" '{"expires_in_secs": 1}' >/dev/null
has_expired() { ! by "$link" api GET me; }
eventually has_expired
touch resume
for kind in file archive dav s3; do ! wait "${downloads[$kind]}" || fail "the $kind download went on"; done
wait "${downloads[expired]}"
ok 'a download stops at a revocation, and outlasts an expiry'
