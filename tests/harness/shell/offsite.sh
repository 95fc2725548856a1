# shellcheck shell=bash
# What the tests of backups and alerts share.
. "$(dirname "${BASH_SOURCE[0]}")/nodes.sh"
export RESTIC_PASSWORD_FILE=$work/password

# backup_has FILTER: whether a jq filter holds of the first backup.
backup_has() { { kepler backup status --json || true; } | jq --exit-status ".backups[0] | $1" >/dev/null; }

# announced started|resolved FILE PATTERN: prints the messages in which such a problem starts or ends.
announced() {
  case $1 in
    started) sed -E 's/ (Resolved|Still open):.*//' "$2" ;;
    resolved) sed -E 's/ Still open:.*//' "$2" | grep -o 'Resolved:.*' ;;
  esac | grep -E -- "- (keeps coming back: )?$3"
}

# store_home: makes the folder `home` with awkward names, times, modes and links, and stores it.
store_home() {
  mkdir -p home/a/empty 'home/Büro <&> "x"'
  head -c 4500000 /dev/urandom >home/a/film
  for name in a.txt 'a b' 'back\slash\n' 'Büro <&> "x"/文 👩‍🚀' -dash 'dot. '; do echo "private words in $name" >"home/$name"; done
  : >home/nothing
  ln -s '../a.txt' home/a/link
  chmod 600 home/a.txt
  chmod 750 home/a home/-dash
  touch -d '1999-12-31 23:59:59.123456789' home/a.txt home/a
  kepler sync --quiet home kepler:home
}

# restic_agrees [PROGRAM]: restic finds the repository intact, and restores `home`.
# shellcheck disable=SC2120 # The argument is optional.
restic_agrees() {
  local program=${1:-restic}
  rm -rf restored
  "$program" --no-cache --quiet check --read-data
  "$program" --no-cache --quiet restore latest --tag keplerfs --target restored
  diff <(describe home) <(describe restored/files/home)
}
