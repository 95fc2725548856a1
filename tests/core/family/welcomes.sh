#!/usr/bin/env bash
# A welcome link ends with its issuer's key or admin permission, on every node, and never comes back.
. "$(dirname "$0")/../../harness/shell/family.sh"
cluster 3

# status_of PATH: posts the JSON on stdin to another node, without credentials.
status_of() { curl --silent --json @- --output /dev/null --write-out '%{http_code}' "http://127.0.0.1:3002/v1/$1"; }

# gets STATUS LINK: uses a link that `kepler user add` or `link` has printed as JSON.
gets() { [ "$(jq '{user: .user.name, code, password: "a new password"}' <<<"$2" | status_of sessions)" = "$1" ]; }

new_member anna >/dev/null
ben=$(new_member ben --admin)
dora=$(new_member dora --admin)
by_token=$(kepler user add eve --json)
by_dora=$(kepler --token "$dora" user add finn --json)

reset=$(kepler --token "$ben" user link anna --json)
first=$(kepler --token "$ben" user add cleo --admin --json)
key=$(kepler --token "$ben" key create --admin / --json | jq --raw-output '.id + "." + .secret')
by_key=$(kepler --token "$key" user link dora --json)
sign_in=$(curl --fail --silent --oauth2-bearer "$ben" --json '{}' "$KEPLER_URL/v1/signins")
kepler user remove ben
for link in "$reset" "$first" "$by_key"; do gets 401 "$link"; done
[ "$(jq '{code}' <<<"$sign_in" | status_of signins/redeem)" = 401 ]
ben=$(new_member ben --admin --home ben)
gets 401 "$reset"
ok 'links end with a removed admin, also if the name is given out again'

reset=$(kepler --token "$ben" user link anna --json)
kepler user set ben --revoke /
gets 401 "$reset"
kepler user set ben --admin
gets 401 "$reset"
ok 'a demotion ends a link for good'

key=$(kepler key create --admin / --json | jq --raw-output '.id + "." + .secret')
for issuer in "$ben" "$key"; do
  reset=$(kepler --token "$issuer" user link anna --json)
  kepler key revoke "${issuer%%.*}"
  gets 401 "$reset"
done
ok 'a link ends with a revoked device or key'

[ "$(status_of sessions <<<'{"user": "anna", "password": "correct horse"}')" = 200 ]
gets 200 "$by_token"
gets 200 "$by_dora"
gets 200 "$(kepler --token "$dora" user link anna --json)"
ok "the password and other issuers' links still work"
