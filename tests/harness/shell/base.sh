# shellcheck shell=bash
# What all script tests share. Each script is one test; it uses the programs in KEPLER_BIN_DIR or target/debug.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
export built=${KEPLER_BIN_DIR:-$root/target/debug}
PATH=$root/target/clients/bin:$PATH:/usr/sbin:/sbin
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
unset KEPLER_URL KEPLER_TOKEN KEPLER_CA_FILE
export XDG_CONFIG_HOME=$work/config

fail() { echo "FAILED: $*" >&2; exit 1; }
ok() { echo "ok: $*"; }

# skip WHAT: ends a test that this machine cannot run, or the rest of one. WHAT names what the machine lacks.
skip() {
  echo "$*" >>"${SKIP_FILE:-/dev/null}"
  echo "skipped, not here: $*" >&2
  exit 1
}

# note_demands WHAT...: tells tests/tools/wrap what the test needs, whether or not this machine has it.
note_demands() { printf '%s\n' "$@" >>"${DEMANDS_FILE:-/dev/null}"; }

# demand PROGRAM...
demand() {
  local program
  note_demands "$@"
  for program; do command -v "$program" >/dev/null || skip "$program"; done
}

# Whether this is the machine's root, and not only that of a user namespace.
is_real_root() { [ "$EUID" = 0 ] && grep -Eq '^ *0 +0 +4294967295$' /proc/self/uid_map; }

# demand_root WHY: for example, demand_root 'loop devices'.
demand_root() {
  note_demands root
  is_real_root || skip "root, for ${1#for }"
}

# demand_device PATH
demand_device() { { [ -c "$1" ] && true <>"$1"; } 2>/dev/null || skip "access to $1"; }

# scaled FULL SMALL: prints the first value with FULL=1, and otherwise the second.
scaled() { if [ "${FULL:-}" = 1 ]; then echo "$1"; else echo "$2"; fi; }

# guide_block PAGE HEADING [NUMBER]: prints the first block of code below that heading of docs/guide/PAGE, or a later one.
guide_block() {
  awk -v heading="$2" -v wanted="${3:-1}" '
    /^```/ { is_code = !is_code; count += is_code; next }
    !is_code && /^#+ / { is_below = substr($0, length($1) + 2) == heading; count = 0 }
    is_code && is_below && count == wanted' "$root/docs/guide/$1" | grep '' || fail "$1 has no such block below $2"
}

# Runs the calling script again with its own network, mounts and process table, so that nothing it starts outlives it.
# An ordinary user becomes root of a user namespace, which has no other user.
isolate() {
  if [ -z "${ISOLATED:-}" ]; then
    demand unshare ip mount
    local namespaces=(--net --mount --pid --fork --kill-child --mount-proc)
    if ! unshare "${namespaces[@]}" true 2>/dev/null; then
      namespaces+=(--map-root-user)
      unshare "${namespaces[@]}" ip link set lo up 2>/dev/null || skip 'user namespaces'
    fi
    ISOLATED=1 TMPDIR=$work unshare "${namespaces[@]}" "$0"
    exit
  fi
  # The outer script removes the folder, once the mounts in it are gone.
  trap reap_children EXIT
  chmod go+x "$TMPDIR" "$work"
  ip link set lo up
}

# Kills and reaps the children of an isolated script, which adopts every orphan. The kernel would end them too, but their
# CPU time would then not count as the test's.
reap_children() {
  local children
  while mapfile -t -d ' ' children <"/proc/$$/task/$$/children" && [ ${#children[@]} != 0 ]; do
    kill -KILL "${children[@]}" || true
    sleep 0.05
  done 2>/dev/null
}

# eventually COMMAND...: repeats the command until it succeeds. The deadline only ends a test that hangs.
eventually() {
  local deadline=$((SECONDS + 600))
  # Each attempt starts processes, so a long wait makes fewer of them.
  local pauses=(0.1 0.1 0.2 0.3 0.5 0.5 1 1 1 2)
  until "$@" >"$work/attempt" 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "$* never succeeded: $(cat "$work/attempt")"
    sleep "${pauses[0]}"
    [ ${#pauses[@]} = 1 ] || pauses=("${pauses[@]:1}")
  done
}

# alive COUNT KEPLER...: whether the node that this `kepler` command asks is ready and sees so many live members.
alive() {
  local status
  status=$("${@:2}" cluster status --json)
  [[ $status == *'"ready":true'* ]] && [ "$(grep -o '"status":"alive"' <<<"$status" | wc -l)" -eq "$1" ]
}

# attach PID NUMBER: puts the process's network namespace on a bridge, with the address 192.0.2.NUMBER.
attach() {
  ip link show lan >/dev/null 2>&1 || { ip link add lan up type bridge && ip address add 192.0.2.254/24 dev lan; }
  ip link add "port$2" master lan up type veth peer name eth0 netns "$1"
  printf '%s\n' "link set lo up" "link set eth0 up" "address add 192.0.2.$2/24 dev eth0" "route add default via 192.0.2.254" |
    nsenter --target "$1" --net ip -batch -
}

# A Git repository with the working tree's files, committed or not.
snapshot() {
  demand git
  [ -e "$root/.git" ] || skip 'a Git checkout'
  mkdir -p "$1"
  git -C "$root" ls-files -z --cached --others --exclude-standard |
    tar -C "$root" --create --null --ignore-failed-read --files-from - | tar -C "$1" --extract --no-same-owner
  git -C "$1" init --quiet
  commit "$1"
}

commit() {
  git -C "$1" add --all
  git -C "$1" -c user.name=test -c user.email=test@example.invalid -c commit.gpgsign=false commit --quiet --allow-empty --message test
}

# Packs the programs in a folder by the Makefile's recipe, without compiling them.
package() {
  demand make python3 cargo git strip readelf
  make --silent -C "$root" package CARGO=true ZIP= BUILT="$1" DIST="$work/dist" PACKAGE_FLAGS=--fast --assume-old=ui >/dev/null
}
