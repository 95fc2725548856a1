#!/usr/bin/env bash
# SIGTERM ends a start that hangs, also in a container. The kernel drops a signal to PID 1 that has no handler.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
unset KEPLER_URL KEPLER_TOKEN

has_ended() { ! kill -0 "$1"; }

# stops_while_reading FILE COMMAND...: runs the command as PID 1, with a named pipe as that file of its data directory.
stops_while_reading() {
  local container
  rm -rf volume
  mkdir -m 700 volume
  mkfifo -m 600 "volume/$1"
  DATA_DIR=$work/volume NODE_ID=nas unshare --pid --fork "${@:2}" >container.log 2>&1 &
  container=$!
  # Opening the pipe waits for its reader, whose read then never returns.
  (exec 3>"volume/$1" && touch volume/opened && exec sleep infinity) &
  eventually test -e volume/opened
  kill -TERM "$(tr -d ' ' <"/proc/$container/task/$container/children")"
  eventually has_ended $container
  wait $container || fail "${*:2} ended with status $?"
}

stops_while_reading kepler.env kepler run
ok "kepler run stops while it sets the node up"

stops_while_reading lock kepler-node
grep -q 'stopped during the start' container.log
ok "the node stops while it opens its data directory"
