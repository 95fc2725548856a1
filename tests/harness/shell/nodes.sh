# shellcheck shell=bash
# Starts nodes, and has the helpers that tests of several subjects use. Each script is one test, with nodes of its own.
. "$(dirname "${BASH_SOURCE[0]}")/base.sh"
demand jq curl
isolate
cd "$work"
mkdir usb
echo 'correct horse' >password
unset AWS_CA_BUNDLE AWS_SESSION_TOKEN AWS_REGION
api_token=a-token-for-these-tests
export PATH=$built:$PATH HOME=$work KEPLER_URL=http://127.0.0.1:3001 KEPLER_TOKEN=$api_token
export AWS_EC2_METADATA_DISABLED=true AWS_DEFAULT_REGION=us-east-1

# configure NUMBER VARIABLE=VALUE...: replaces defaults of `start` for that node from now on. An empty value unsets one.
configure() { printf '%s\n' "${@:2}" >>"n$1.env"; }

# start NUMBER...: starts the nodes nNUMBER, and waits until they are ready. Other settings come from the environment.
# A member that finds no other does not get ready. With `START_PROBE=healthz`, it only has to listen.
start() {
  local number settings ports=()
  for number; do
    settings=("NODE_ID=n$number" "ZONE=z$number" "API_TOKEN=$api_token" "BACKUP_DIRS=$work/usb")
    settings+=("HTTP_PORT=300$number" "GOSSIP_PORT=400$number" "TRANSFER_PORT=500$number")
    [ "$number" = 1 ] || settings+=(SEEDS=127.0.0.1:4001)
    [ ! -e "n$number.env" ] || mapfile -t -O ${#settings[@]} settings <"n$number.env"
    env "${settings[@]}" kepler-node >>"n$number.log" 2>&1 &
    echo $! >"n$number.pid"
    # The last value counts.
    [[ ${settings[*]} =~ .*HTTP_PORT=([0-9]+) ]]
    ports[number]=${BASH_REMATCH[1]}
  done
  for number; do
    eventually is_ready_or_gone "$number" "${ports[number]}"
    is_running "$number" || fail "n$number has exited: $(tail -n 5 "n$number.log")"
  done
}

# is_running NUMBER
is_running() { kill -0 "$(<"n$1.pid")" 2>/dev/null; }

# is_ready_or_gone NUMBER PORT
is_ready_or_gone() { ! is_running "$1" || curl --fail-with-body --silent "http://127.0.0.1:$2/${START_PROBE:-readyz}"; }

# crash NUMBER...
crash() {
  for number; do
    kill -KILL "$(cat "n$number.pid")"
    wait "$(cat "n$number.pid")" 2>/dev/null || true
  done
}

# cluster COUNT: founds a new cluster with a new key.
cluster() {
  rm -rf kepler-data
  CLUSTER_KEY=$(kepler key generate)
  export CLUSTER_KEY
  for number in $(seq "$1"); do start "$number"; done
  [ "$1" = 1 ] || eventually admin kepler health
}

# other_cluster NUMBER: founds a second cluster with only that node. Its data directory is other-data.
other_cluster() {
  configure "$1" SEEDS= BACKUP_DIRS= DATA_DIR=other-data "CLUSTER_KEY=$(kepler key generate)"
  start "$1"
}

# caught_up NUMBER: whether that node has every acknowledged write. It checks permissions by its own catalog.
caught_up() {
  curl --fail --silent --include --oauth2-bearer "$api_token" "http://127.0.0.1:300$1/v1/files?limit=1" |
    grep -i '^kepler-consistency: majority'
}

# Whether no node has a copy of a chunk that is large enough to be coded. A write stores copies when a node is slow.
has_only_shards() {
  grep . <(find kepler-data/n*/chunks -type f -size +256k -not -name '*.*') || return 0
  admin kepler repair --all
  false
}

# admin COMMAND...: runs it with the API token.
admin() { KEPLER_TOKEN=$api_token "$@"; }

# new_member NAME FLAG...: adds a user with these flags of `kepler user add`, signs in, and prints the device key.
new_member() {
  admin kepler user add "$@" --json | jq '{user: .user.name, code, password: "correct horse"}' |
    curl --fail --silent --show-error --json @- "$KEPLER_URL/v1/sessions" | jq --raw-output .token
}

# s3_request METHOD PATH CURL-FLAG...: signed with the API token. Older curls sign `?name` correctly only as `?name=`.
s3_request() {
  curl --fail-with-body --silent --show-error --aws-sigv4 aws:amz:us-east-1:s3 --user "root:$api_token" \
    --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' --request "$1" "${@:3}" "$KEPLER_URL/$2"
}

# start_server: starts server.py on port 8000.
start_server() {
  demand python3
  python3 "$root/tests/harness/servers/server.py" &
  eventually curl --silent http://127.0.0.1:8000/moved
}

# remount OPTIONS FOLDER: the old options are not passed again, because they name a user outside a user namespace.
remount() { mount --options-mode ignore -o "remount,$1" "$2"; }

# refuses WORDS COMMAND...: the command fails, and says these words.
refuses() {
  if "${@:2}" >said 2>&1; then fail "${*:2} succeeded: $(cat said)"; fi
  grep -qF -- "$1" said || fail "${*:2} does not say '$1': $(cat said)"
}

# cheap_repository FOLDER: makes an empty repository whose key has scrypt's lowest cost, for a test that opens it often.
cheap_repository() { cp -r "$root/tests/vectors/empty-repository" "$1"; }

# health_says WORDS
health_says() { grep -qF "$1" <(kepler health); }

# describe FOLDER: the name, type, mode, time, link target and content of everything in it.
describe() { (cd "$1" && find . -mindepth 1 -printf '%p %y %m %T@ %l\n' -type f -exec cksum {} + | sort); }

# show_client_logs STATUS: after a failure, prints the last lines of the programs that ran beside the nodes.
show_client_logs() {
  [ "$1" = 0 ] || find "$work" -maxdepth 1 -name '*.log' -not -name 'n[0-9]*.log' -exec tail --verbose --lines 15 {} + >&2 || true
}

trap 'show_client_logs $?; reap_children' EXIT
set -E
trap '[ "$BASH_SUBSHELL" != 0 ] || echo "FAILED: line $LINENO, called from ${BASH_LINENO[*]}" >&2' ERR
