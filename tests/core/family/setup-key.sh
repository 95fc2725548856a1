#!/usr/bin/env bash
# The key of a setup link ends when an admin signs in, without help from the page. What it has made keeps working.
. "$(dirname "$0")/../../harness/shell/family.sh"
cluster 1

# redeem CODE: prints the token.
redeem() { api POST signins/redeem "{\"code\": \"$1\"}" | jq --raw-output .token; }

setup=$(redeem "$(api POST setup-code | jq --raw-output .code)")
opened=$(redeem "$(kepler open | sed 's/.*#signin=//')")
former='{"name": "setup link", "grants": [{"right": "admin", "on": "/"}]}'
of_earlier_release=$(new_token "$former")
store a
app=$(by "$setup" new_token '{"grants": [{"right": "admin", "on": "/"}]}')
link=$(by "$setup" new_token '{"kind": "link", "grants": [{"right": "read", "on": "a"}]}')
invitation=$(by "$setup" api POST invitations '{}' | jq --raw-output .invitation)
welcome=$(by "$setup" kepler user add cleo --admin --json)
new_member ben >/dev/null
namesake=$(new_token "$former")
by "$setup" kepler user list
ok 'the key lasts until an admin has another way in'

new_member anna --admin >/dev/null
for token in "$setup" "$opened" "$of_earlier_release"; do refuses revoked by "$token" api GET me; done
ok "an admin's sign-in ends it"

for token in "$app" "$link" "$namesake"; do [ "$(by "$token" api GET files/a)" = a ]; done
api POST sessions "$(jq '{user: .user.name, code, password: "correct horse"}' <<<"$welcome")" >/dev/null
# Only a valid invitation gets as far as the name.
refuses 'already named n1' kepler join --user --name n1 "$invitation"
ok 'its keys, links and invitations stay'
