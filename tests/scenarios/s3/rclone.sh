#!/usr/bin/env bash
# rclone: copy, sync, check, moveto, lsl, purge and its own tests, and a sync whose node dies.
. "$(dirname "$0")/lib.sh"
export RCLONE_CONFIG_K_TYPE=s3 RCLONE_CONFIG_K_PROVIDER=Other RCLONE_CONFIG_K_ENV_AUTH=true
export RCLONE_CONFIG_K_FORCE_PATH_STYLE=true RCLONE_LOW_LEVEL_RETRIES=2 RCLONE_RETRIES=1

at() { RCLONE_CONFIG_K_ENDPOINT=$AWS_ENDPOINT_URL rclone -q "$@"; }
export AWS_ENDPOINT_URL=${endpoints[0]}

at mkdir k:second
tree tree
at copy tree k:second/tree
at check tree k:second/tree
test "$(at lsl k:second | wc -l)" = "$(find tree -type f | wc -l)"
at moveto "k:second/tree/sub folder/5" k:second/five
test "$(at cat k:second/five | sha256sum)" = "$(sha256sum < "tree/sub folder/5")"
# All of them store some hundred objects, to try each special character at each place of a name.
at test info $(scaled --all "--check-normalization --check-streaming") k:second/info > info 2>&1 || { cat info; exit 1; }

tree more "$(scaled 60 20)"
kill_soon
# rclone retries a dead node for minutes, so the sync is ended with its node. The low rate keeps it busy until then.
RCLONE_CONFIG_K_ENDPOINT=$AWS_ENDPOINT_URL rclone -q --bwlimit 100K sync more k:second/more &
wait_for_death
kill -KILL $! 2> /dev/null || true
wait $! || true
export AWS_ENDPOINT_URL=${endpoints[1]}
at sync more k:second/more
at check --download more k:second/more
at purge k:second
test -z "$(at lsf k: | grep second)"
