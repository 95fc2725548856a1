#!/usr/bin/env bash
# Hints fit the way that a node was installed, and the only admin is not lost by accident.
. "$(dirname "$0")/../../harness/shell/family.sh"
configure 1 KEPLER_SETTINGS_SOURCE=environment
configure 2 INVOCATION_ID=1
cluster 1
start 2

sources_are() { [ "$(api GET summary | jq --raw-output '.summary.machines[].settings_source' | xargs)" = "$1" ]; }

# hints NUMBER: what that node advises for https and for an invitation.
hints() {
  local -x KEPLER_URL=http://127.0.0.1:300$1
  refuses 'no CA can reach it' kepler https enable "$name" --directory https://127.0.0.1:14000/dir
  eventually kepler invite
  cat attempt >>said
}

hints 1
if grep 'kepler init' said; then fail 'a container refuses that command'; fi
grep -q 'HTTP_BIND_ADDR=:: in its environment' said
grep -q 'ADVERTISE_ADDR=PUBLIC_NAME in its environment' said
eventually sources_are 'environment system-service'
hints 2
grep -q 'sudo kepler init --set HTTP_BIND_ADDR=::' said
grep -q 'sudo kepler init --address PUBLIC_NAME' said
ok 'hints fit the installation'

maria=$(new_member maria --admin)
new_member tom --admin >/dev/null
kepler user add invited --admin >/dev/null 2>&1
by "$maria" kepler user remove tom 2>said
if grep 'only admin' said; then fail 'another admin was left'; fi
refuses 'maria is the only admin' by "$maria" kepler user set maria --revoke /
refuses 'maria is the only admin' by "$maria" kepler user remove Maria
refuses 'maria is the only admin' by "$maria" kepler user link maria --sign-out
ok 'the only admin who can sign in cannot lock herself out'

kepler user set maria --revoke / 2>said
grep -q 'maria is the only admin' said
kepler user set maria --admin
kepler user remove Maria 2>said
grep -q 'Maria is the only admin' said
ok 'the API token is warned'
