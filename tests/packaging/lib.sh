# shellcheck shell=bash
# What the packaging tests share. Each script is one test; it uses the programs in target/debug.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
export built=$root/target/debug
PATH=$root/target/clients/bin:$PATH
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
unset KEPLER_URL KEPLER_TOKEN KEPLER_CA_FILE
export XDG_CONFIG_HOME=$work/config

fail() { echo "FAILED: $*" >&2; exit 1; }
ok() { echo "ok: $*"; }
skip() { echo "skipped, not here: $*" >&2; exit 1; }

demand() {
  for program; do
    command -v "$program" >/dev/null || skip "$program; as root on Debian, tests/install installs it"
  done
}

# Runs the calling script again with its own network, mounts and process table, so that nothing it starts outlives it.
isolate() {
  if [ -z "${ISOLATED:-}" ]; then
    if ! grep -Eq '^ *0 +0 +4294967295$' /proc/self/uid_map || ! unshare --net --mount true 2>/dev/null; then
      skip "namespaces; run the tests as root"
    fi
    ISOLATED=1 TMPDIR=$work unshare --net --mount --pid --fork --kill-child --mount-proc "$0"
    exit
  fi
  # The outer script removes the folder, once the mounts in it are gone.
  trap - EXIT
  chmod go+x "$TMPDIR" "$work"
  ip link set lo up
}

# eventually COMMAND...: repeats the command until it succeeds.
eventually() {
  local deadline=$((SECONDS + 180))
  until "$@" >"$work/attempt" 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "$* never succeeded: $(cat "$work/attempt")"
    sleep 0.3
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
  mkdir -p "$1"
  git -C "$root" ls-files -z --cached --others --exclude-standard |
    tar -C "$root" --create --null --ignore-failed-read --files-from - | tar -C "$1" --extract
  git -C "$1" init --quiet
  commit "$1"
}

commit() {
  git -C "$1" add --all
  git -C "$1" -c user.name=test -c user.email=test@example.invalid -c commit.gpgsign=false commit --quiet --allow-empty --message test
}

# Packs the programs in a folder by the Makefile's recipe, without compiling them.
package() {
  make --silent -C "$root" package CARGO=true ZIP= BUILT="$1" DIST="$work/dist" PACKAGE_FLAGS=--fast --assume-old=ui >/dev/null
}
