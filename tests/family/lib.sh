# shellcheck shell=bash
# What the tests of users and https share. Each script is one test, in a network of its own.
. "$(dirname "${BASH_SOURCE[0]}")/../offsite/lib.sh"
export name=home.example.org

# resolve ADDRESS: makes it the address of $name.
resolve() {
  printf '%s\n' '127.0.0.1 localhost' "$1 $name" >hosts
  mount --bind hosts /etc/hosts
}

# start_ca ADDRESS: starts pebble, which issues certificates for 90 days. root.pem is what browsers must trust.
start_ca() {
  demand pebble openssl nft
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN=pebble -keyout pebble.key \
    -addext basicConstraints=critical,CA:FALSE -addext "subjectAltName=IP:$1" -out pebble.pem 2>/dev/null
  jq --null-input --arg at "$1" '{pebble: {listenAddress: "\($at):14000", managementListenAddress: "\($at):15000",
    certificate: "pebble.pem", privateKey: "pebble.key", httpPort: 80, tlsPort: 443, certificateValidityPeriod: 7776000}}' >pebble.json
  PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=0 pebble -config pebble.json >>pebble.log 2>&1 &
  eventually curl --fail --silent --cacert pebble.pem "https://$1:15000/roots/0" --output root.pem
  # shellcheck disable=SC2034 # The tests use it.
  ca=(--directory "https://$1:14000/dir" --directory-ca "$work/pebble.pem")
}

# api METHOD PATH [JSON]: a request to /v1/PATH with KEPLER_TOKEN. It prints the body, also that of a refusal.
api() { curl --fail-with-body --silent --oauth2-bearer "$KEPLER_TOKEN" --request "$1" ${3:+--json "$3"} "$KEPLER_URL/v1/$2"; }

# by TOKEN COMMAND...
by() { KEPLER_TOKEN=$1 "${@:2}"; }

# store NAME...: files that contain their names.
store() { for file; do api PUT "files/$file" "$file" >/dev/null; done; }

# lists PATH NAMES: the files in the answer to GET /v1/PATH are exactly these.
lists() { [ "$(api GET "$1" | jq --raw-output '.files[].name | select(endswith("/") | not)' | xargs)" = "$2" ]; }

# new_token JSON: creates a key or link, and prints its token.
new_token() { api POST keys "$1" | jq --raw-output '.id + "." + .secret'; }
