# shellcheck shell=bash
# What the tests of the OpenID Connect provider share. provider.py is the provider, and curl plays the browser.
. "$(dirname "${BASH_SOURCE[0]}")/second-factor.sh"
demand python3 openssl
issuer=http://127.0.0.1:8246
export PUBLIC_URL=https://$name

start_provider() {
  python3 "$root/tests/harness/servers/provider.py" &
  eventually curl --silent $issuer
}

set_provider() { echo client-secret | kepler oidc set $issuer --client-id kepler; }

# visit SUBJECT: reads a departure, signs in at the provider, and prints what the browser sends to the node.
visit() {
  local departure
  departure=$(cat)
  curl --fail --silent --show-error "$(jq --raw-output .authorization_url <<<"$departure")&subject=$1" |
    jq --argjson departure "$departure" '. + {ticket: $departure.ticket}'
}

# begin_connection USER [CODE]
begin_connection() { as "$1" api POST oidc/connect "$(proof "${2:-}")"; }

# connect USER [CODE]: connects the subject that has the user's name in capitals.
connect() { as "$1" api PUT oidc/connection "$(begin_connection "$@" | visit "${1^^}")"; }

# post PATH [JSON]: a request without credentials.
post() { curl --fail-with-body --silent --json "${2:-}" "$KEPLER_URL/v1/$1"; }

# signs_in USER: whether their subject signs them in.
signs_in() {
  local answer
  answer=$(post oidc/session "$(post oidc/sign-in | visit "${1^^}")") || { echo "$answer" && return 1; }
  [ "$(by "$(jq --raw-output .token <<<"$answer")" api GET me | jq --raw-output .user.name)" = "$1" ]
}
