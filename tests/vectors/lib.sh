# shellcheck shell=bash
# What record.sh and the script tests of its archives share. Both have network and mount namespaces of their own.
vectors=$(realpath "$(dirname "${BASH_SOURCE[0]}")")

# enter_recorded FOLDER: enters it as /run/recorded, because backups and two-way sync store their paths.
enter_recorded() {
  mount -t tmpfs tmpfs /run
  mkdir /run/recorded
  mount --bind "$1" /run/recorded
  cd /run/recorded || exit
}

# on_device NAME ARGUMENT...: runs kepler with only what that device has saved.
on_device() {
  env -u KEPLER_TOKEN -u KEPLER_URL -u XDG_CONFIG_HOME -u XDG_STATE_HOME HOME="/run/recorded/devices/$1" kepler "${@:2}"
}

# The rest is for tests, and needs ../harness/shell/nodes.sh.

# open_archive NAME: unpacks it into the current folder. For all later programs, the recording was an hour ago, so
# that its links and certificates never expire.
open_archive() {
  local library
  library=$(compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1') || skip libfaketime
  tar --extract --gzip --preserve-permissions --file "$vectors/$1.tar.gz"
  enter_recorded "$PWD"
  printf -v FAKETIME %+d $(($(cat recorded-at) + 3600 - EPOCHSECONDS))
  export FAKETIME LD_PRELOAD=$library FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1
}

# configure_recorded NUMBER NAME: makes that node use the recorded data directory NAME, with the settings of record.sh.
configure_recorded() {
  configure "$1" "NODE_ID=$2" "DATA_DIR=$2" "HTTP_PORT=970$1" "GOSSIP_PORT=971$1" "TRANSFER_PORT=972$1" \
    CHUNK_SIZE_MB=1 ZONE= SEEDS= API_TOKEN= BACKUP_DIRS=
  export KEPLER_URL=http://127.0.0.1:9701
  unset KEPLER_TOKEN
  if [ -e node.env ]; then
    cat node.env >>"n$1.env"
    KEPLER_TOKEN=$(sed -n 's/^API_TOKEN=//p' node.env)
    [ ! -e new.token ] || KEPLER_TOKEN=$(<new.token)
    # shellcheck disable=SC2034 # nodes.sh uses it.
    api_token=$KEPLER_TOKEN
    export KEPLER_TOKEN
  fi
}

# still_has RECORDED NOW: the second JSON file has every value of the first. It may have more.
still_has() {
  jq --exit-status --slurpfile now "$2" \
    'all(tostream | select(length == 2); . as [$path, $value] | $now[0] | getpath($path) == $value)' "$1" >/dev/null ||
    fail "$1 has $(cat "$1"), but the answer is now $(cat "$2")"
}

# still_says FILE ARGUMENT...: the same for kepler's JSON, which the release printed into the file.
still_says() {
  kepler "${@:2}" --json >now.json
  still_has "$1" now.json
}

# log_in_anna [CODE]
log_in_anna() { printf '%s\n' 'password of anna' "$@" | on_device phone login "$KEPLER_URL" --user anna; }
