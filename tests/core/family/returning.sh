#!/usr/bin/env bash
# A machine that was away refuses what was taken away meanwhile, from its first answer on.
. "$(dirname "$0")/../../harness/shell/family.sh"
cluster 3

# status_at NUMBER TOKEN NAME CURL-FLAG...
status_at() {
  curl --silent --output /dev/null --write-out '%{http_code}' ${2:+--oauth2-bearer "$2"} "${@:4}" "http://127.0.0.1:300$1/v1/files/$3" || true
}

# is_served NUMBER TOKEN NAME
is_served() { [ "$(status_at "$@")" = 200 ]; }

# retry_until_refused TOKEN NAME CURL-FLAG...: asks n3 without a pause, as an app does, and fails if it is served.
retry_until_refused() {
  local deadline=$((SECONDS + 120))
  while [ "$SECONDS" -lt "$deadline" ]; do
    case $(status_at 3 "$@") in
      200) fail "n3 has served $2 after its return" ;;
      401 | 403 | 404) return ;;
    esac
  done
  fail "n3 has not answered for $2"
}

# add_backlog FOLDER: so many names that n3 needs a while to catch up.
add_backlog() {
  for page in $(seq 10); do
    jq --null-input --compact-output --arg at "$1/$page" '[range(200) | {name: "\($at)-\(.)", size: 0}]' |
      curl --fail --silent --oauth2-bearer "$api_token" --data-binary @- "$KEPLER_URL/v1/pages" >/dev/null
  done
}

store family/old www/old
phone=$(new_token '{"grants": [{"right": "read", "on": "/"}, {"right": "write", "on": "/"}]}')
carl=$(new_member carl --read family/)
public=$(kepler key create --public --read www/ --json | jq --raw-output .id)
eventually is_served 3 "$phone" family/old
eventually is_served 3 "$carl" family/old
eventually is_served 3 '' www/old

crash 3
add_backlog import
kepler key revoke "${phone%%.*}" "$public"
kepler access family/ --revoke carl
store family/new www/new
retry_until_refused "$phone" family/new &
clients=($!)
retry_until_refused "$phone" family/old --request PUT --data thief &
clients+=($!)
retry_until_refused "$carl" family/new &
clients+=($!)
retry_until_refused '' www/new &
clients+=($!)
start 3
for client in "${clients[@]}"; do wait "$client"; done
ok 'a machine that returns knows a revoked key, a removed member and a closed folder'

kept=$(new_token '{"grants": [{"right": "read", "on": "/"}]}')
revoked=$(new_token '{"grants": [{"right": "read", "on": "/"}]}')
eventually caught_up 1
crash 1 2 3
START_PROBE=healthz start 1
eventually is_served 1 "$kept" family/old
ok 'a machine that starts alone keeps serving'

start 2 3
eventually kepler health
crash 2 3
refuses 'the revocation is unfinished' kepler key revoke "${revoked%%.*}" "${kept%%.*}"
for key in "$revoked" "$kept"; do [ "$(status_at 1 "$key" family/old)" = 401 ]; done
start 2 3
eventually kepler key revoke "${revoked%%.*}"
ok 'a revocation without a majority is reported as unfinished'
