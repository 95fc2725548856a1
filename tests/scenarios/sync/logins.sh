#!/usr/bin/env bash
# A running sync says when it cannot reach its cluster. It takes up a new login of the same user, and so does a mount.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand python3
demand_device /dev/fuse
cluster 1
new_member anna >/dev/null
new_member ben >/dev/null
mkdir bin docs drive
printf '#!/bin/sh\necho "$*" >>"%s/notified"\n' "$work" >bin/notify-send
chmod +x bin/notify-send
: >notified
laptop=(env -u KEPLER_TOKEN -u KEPLER_URL "PATH=$work/bin:$PATH" DBUS_SESSION_BUS_ADDRESS=disabled: kepler)
log_in() { "${laptop[@]}" login "$KEPLER_URL" --user "$1" <password; }

# Makes the unsent files count as three days older. It fails until the sync has noted them.
age_backlog() {
  python3 -c 'import sqlite3, sys
with sqlite3.connect("docs/.kepler/state.db", timeout=10) as state:
    rows = state.execute(sys.argv[1]).rowcount
sys.exit(not rows)' \
    "UPDATE meta SET value = json_set(value, '$.since', strftime('%Y-%m-%dT%H:%M:%SZ', 'now', '-3 days')) WHERE key = 'backlog'"
}

log_in anna
"${laptop[@]}" sync --two-way docs kepler:anna --watch >docs.log 2>&1 &
sync=$!
"${laptop[@]}" mount kepler:anna drive
eventually says docs 'up to date'
echo text >docs/thesis
eventually holds drive/thesis text

crash 1
configure 2 HTTP_PORT=3001
other_cluster 2
echo more >docs/thesis
eventually says docs 'does not show that it belongs to your cluster'
if says docs 'kepler login' 2>/dev/null; then fail 'a login is advised at another server'; fi
[ ! -s notified ]
# Each round writes back the time that it has read, and so can undo a single change.
announces_backlog() { age_backlog && grep 'cannot reach your cluster.*3 days.*thesis' notified; }
eventually announces_backlog
ok 'another server is an outage, which is announced once files have waited for three days'

# The reset happens while the laptop cannot connect.
crash 2
configure 1 HTTP_PORT=3003
start 1
KEPLER_URL=http://127.0.0.1:3003 XDG_CONFIG_HOME=$work/other kepler key reset --yes
crash 1
configure 1 HTTP_PORT=3001
start 1
eventually grep 'needs a new login.*kepler login' notified
ok 'a reset of the keys is announced'

"${laptop[@]}" logout
log_in ben
eventually grep 'the earlier one is kept' docs.log
eventually grep -r --include mount.log 'the earlier one is kept' state
log_in anna
eventually holds drive/thesis more
[ "$(wc --lines <notified)" = 2 ]
umount drive
ok 'the sync and the mount take up a new login of the same user'

# A reset ends the keys first, and replaces the certificate last. The crash prolongs the time between the two.
is_refused() { grep 'error: 401' <(api /v1/me 2>&1); }
was_notified() { [ "$(wc --lines <notified)" = "$1" ]; }
key=$(jq --raw-output .token config/kepler/login.json)
eventually says docs 'up to date'
XDG_CONFIG_HOME=$work/other kepler key reset --yes &
KEPLER_TOKEN=$key eventually is_refused
crash 1
start 1
eventually was_notified 3
[[ $(tail -n 1 notified) == *'needs a new login'* ]] || fail "$(cat notified)"
XDG_CONFIG_HOME=$work/other kepler key reset --yes
"${laptop[@]}" logout
log_in anna
echo last >docs/appendix
eventually kepler cat anna/appendix
ok 'a sync whose key a reset has ended waits for a new login'

kepler user sign-out anna
echo text >docs/revoked
if wait "$sync"; then fail 'a revoked key is no error'; fi
grep 'no longer valid' notified
ok 'a revoked key still ends it'
