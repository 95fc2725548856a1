# shellcheck shell=bash
# What the tests of two-way sync share. Each local folder stands for one machine.
. "$(dirname "${BASH_SOURCE[0]}")/nodes.sh"
export XDG_STATE_HOME=$work/state CHUNK_SIZE_MB=1
store=kepler:shared

# member_cluster COUNT: founds a cluster, and signs in as the user anna, who may write her home and shared/.
# All later commands use her device key, unless `admin` runs them.
member_cluster() {
  cluster "$1"
  KEPLER_TOKEN=$(new_member anna --write shared)
  for number in $(seq 2 "$1"); do eventually caught_up "$number"; done
}

# once FOLDER...: synchronizes each folder in turn.
once() { for folder; do kepler sync --two-way "$folder" "$store" --quiet || return; done; }

# follow FOLDER FLAG...: keeps a folder in sync in the background.
follow() {
  kepler sync --two-way "$1" "$store" --watch "${@:2}" >>"${1##*/}.log" 2>&1 &
  echo $! >"${1##*/}.pid"
}

# unfollow FOLDER...
unfollow() {
  for folder; do
    kill -KILL "$(cat "${folder##*/}.pid")"
    wait "$(cat "${folder##*/}.pid")" 2>/dev/null || true
  done
}

# age FOLDER...: makes the files that a sync has seen appear count as old, so that deleting many causes a question.
age() {
  demand python3
  for folder; do
    python3 -c 'import sqlite3, sys
with sqlite3.connect(sys.argv[1], timeout=10) as state: state.execute("UPDATE arrivals SET at = at - 3600")' "$folder/.kepler/state.db"
  done
}

# agree FOLDER FOLDER: whether both have the same names and contents.
agree() { diff --recursive --no-dereference --exclude .kepler "$1" "$2"; }

# modes FOLDER
modes() { find "$1" -mindepth 1 -name .kepler -prune -o -printf '%P %m\n' | sort; }

# holds FILE TEXT
holds() { [ "$(cat "$1")" = "$2" ] || { echo "$1 does not hold '$2'" >&2 && false; }; }

# says FOLDER WORDS: whether the status has these words.
says() {
  local status
  status=$(kepler sync --status "$1" 2>&1) || true
  [[ $status == *"$2"* ]] || { echo "the status lacks '$2': $status" >&2 && false; }
}

# api PATH CURL-FLAG...
api() { curl --silent --show-error --fail --header "Authorization: Bearer $KEPLER_TOKEN" "${@:2}" "$KEPLER_URL$1"; }

# metric PATTERN: the sum of the matching HTTP metrics.
metric() { admin api /metrics | awk "/^kepler_http_$1/ {sum += \$NF} END {printf \"%.0f\", sum}"; }

# transfers_under BYTES COMMAND...: the command moves fewer bytes in both directions together.
transfers_under() {
  local before after
  before=$(metric '(received|sent_content)_bytes')
  "${@:2}"
  after=$(metric '(received|sent_content)_bytes')
  [ $((after - before)) -lt "$1" ] || fail "${*:2} moved $((after - before)) bytes"
}

# key_for FOLDER: prints a new key for it.
key_for() { admin kepler key create --name test --read "$1" --write "$1" --json | jq --raw-output '.id + "." + .secret'; }

# start_gateway: starts gateway.py, which reads the file `faults`.
start_gateway() {
  demand python3
  : >faults
  python3 "$root/tests/harness/servers/gateway.py" 2>gateway.log &
  eventually curl --fail --silent http://127.0.0.1:3100/readyz
}

# proxied COMMAND...: runs it through that proxy. With a second address, a client keeps to those that it was given.
proxied() { KEPLER_URL=http://127.0.0.1:3100,http://127.0.0.1:3100 "$@"; }
