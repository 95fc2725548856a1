#!/usr/bin/env bash
# A node's memory stays flat while every route is repeated, signed in and not. memory.py has the requests.
. "$(dirname "$0")/../../harness/shell/oidc.sh"
start_provider
start_server
# Automatic https is refused on a loopback address. The test's network has no other interface.
HTTP_BIND_ADDR=0.0.0.0 cluster 1
echo photo | kepler put --quiet - photo
cheap_repository usb/repo
kepler backup add first "n1:$work/usb/repo" --password-file password >/dev/null
kepler backup run first --wait
kepler backup remove first
guest=$(kepler key create --read public/ --json | jq --raw-output '.id + "." + .secret')
python3 "$root/tests/scenarios/family/memory.py" "$(cat n1.pid)" "$(new_member anna --write bucket/)" "$(new_member ben --admin)" "$guest"
ok 'the memory is flat'
