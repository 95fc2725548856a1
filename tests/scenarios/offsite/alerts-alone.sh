#!/usr/bin/env bash
# One machine is always at risk, and two are degraded. Their owner still hears of every other problem.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
start_server
cluster 1
server=http://127.0.0.1:8000

kepler status >screen
grep '^alerts  none' screen
grep '^backup  none' screen
kepler alert add $server/ntfy/topic --after 2s
kepler alert add $server/heartbeat/topic --heartbeat --after 2s
eventually announced started ntfy 'the cluster has one member'
eventually grep healthy heartbeat
ok 'one machine sends heartbeats'

head -c 300000 /dev/urandom >photo
kepler put --quiet photo photo
cheap_repository usb/repo
kepler backup add usb "n1:$work/usb/repo" --password-file password --every 5s >/dev/null
if kepler status | grep -E '^(alerts|backup)  none'; then fail 'status misses a safeguard that exists'; fi
eventually backup_has '.last != null'
mv usb/repo unplugged
eventually announced started ntfy 'the backup usb is late'
kepler backup remove usb
eventually announced resolved ntfy 'the backup usb is late'
ok 'a backup that has stopped is announced'

busy=$(kepler alert add $server/busy/secret-topic --after 1s --json | jq -r .id)
eventually announced started ntfy "n1 cannot deliver the alert $busy .*too many messages"
[ "$(wc -l <busy)" = 1 ] || fail "Retry-After was not obeyed: $(wc -l <busy) requests"
member=$(new_member anna --read /)
KEPLER_TOKEN=$member refuses "cannot deliver the alert $busy" kepler health
if grep -F 'too many messages' said; then fail "a member sees the receiver's error"; fi
kepler alert remove "$busy"
eventually announced resolved ntfy "n1 cannot deliver the alert $busy"
ok 'a receiver that keeps failing is a problem'

crash 1
start 1 2
eventually health_says 'the cluster has 2 members'
: >heartbeat
eventually grep healthy heartbeat
[ "$(announced started ntfy 'the cluster has' | wc -l)" = 1 ] || fail "a restart repeated a message: $(cat ntfy)"
ok 'two machines send heartbeats'

has_copy() { [ -n "$(find kepler-data/n2/chunks -type f -size +200k -not -name '*.tmp')" ]; }
eventually has_copy
find kepler-data/n2/chunks -type f -size +200k -exec dd if=/dev/zero of={} bs=1k seek=100 count=1 conv=notrunc status=none \;
kepler scrub --all
eventually announced started ntfy 'the last scrub of n2 found 1 chunk corrupt'
ok 'corruption that a scrub finds is announced'
