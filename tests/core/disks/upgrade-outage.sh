#!/usr/bin/env bash
# Nodes that a release left during an outage keep a removal that waits, and the files that were moved meanwhile.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
. "$root/tests/vectors/lib.sh"
configure_recorded 1 node-a
configure_recorded 2 node-b
configure_recorded 3 node-c
configure 2 SEEDS=127.0.0.1:9713 GC_GRACE_SECS=1 INVENTORY_INTERVAL_SECS=2
configure 3 SEEDS=127.0.0.1:9712

is_switched_off() {
  curl --fail --silent "$KEPLER_URL/v1/summary" |
    jq --exit-status --arg name "$1" '.summary.machines[] | select(.id == $name) | .state == "switched-off"'
}

has_garbage() { grep --recursive --quiet '^garbage/' node-b/chunks; }
has_collected_garbage() { ! has_garbage; }

tar --extract --gzip --file "$root/tests/vectors/removal-1.tar.gz"
START_PROBE=healthz start 1
eventually is_switched_off node-e
kepler cluster forget node-e --cancel
crash 1
ok 'the node remembers the clean stop of a member, and the request to forget it'

# This cluster has lost node-a. Only deferred references keep the chunks that node-b shared with it.
tar --extract --gzip --file "$root/tests/vectors/outage-1.tar.gz"
has_garbage
start 2 3
eventually has_collected_garbage
kepler --url http://127.0.0.1:9702 sync --quiet kepler:moved back
diff --recursive files back
ok 'the returning member collects garbage, and keeps the moved files'
