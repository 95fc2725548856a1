#!/usr/bin/env bash
# restic: init, backup, forget, prune, check, restore; one backup's node dies, and another goes on.
. "$(dirname "$0")/lib.sh"
export RESTIC_PASSWORD=secret RESTIC_CACHE_DIR=$PWD/cache

at() { restic -q -r "s3:$AWS_ENDPOINT_URL/backups" "$@"; }
export AWS_ENDPOINT_URL=${endpoints[0]}

at init
tree tree
at backup tree
head -c "$(scaled 60M 6M)" /dev/urandom > tree/large
kill_soon
# restic retries a dead node for minutes, so the backup is ended with its node.
restic -q -r "s3:$AWS_ENDPOINT_URL/backups" backup tree &
wait_for_death
kill -KILL $! 2> /dev/null || true
wait $! || true
export AWS_ENDPOINT_URL=${endpoints[1]}
# It may have left a lock, which ends with its process.
at unlock
at backup tree
rm tree/large
at backup tree
at forget --keep-last 1 --prune
at check --read-data
at restore latest --target restored
diff -r tree restored/tree
