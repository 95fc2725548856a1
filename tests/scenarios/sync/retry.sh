#!/usr/bin/env bash
# An upload whose answer was lost waits for history before it is sent again.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
start_gateway
echo text >file

# set_faults LINE...: in one step, since the proxy is reading them.
set_faults() { printf '%s\n' "$@" >faults.new && mv faults.new faults; }

set_faults '504 PUT' 'hold HEAD /v1/files/shared/file'
proxied refuses 'has removed shared/file' kepler put --force file shared/ &
upload=$!
eventually test -e held
kepler rm shared/file
set_faults '503 GET /v1/versions/'
# Once for each of the client's two addresses.
is_refused_twice() { [ "$(grep --count '/v1/versions/.* 503' gateway.log)" -ge 2 ]; }
eventually is_refused_twice
: >faults
wait $upload
refuses shared/file kepler stat shared/file
ok 'a busy history does not bring back a file that was deleted meanwhile'
