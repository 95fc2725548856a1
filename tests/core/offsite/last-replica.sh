#!/usr/bin/env bash
# One machine with a USB disk repairs its own rot, with no command.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
demand python3
export CHUNK_SIZE_MB=1 REPLICATION_FACTOR=1 SCRUB_INTERVAL_SECS=3

cid_of() { jq --raw-output .cid "$1.json"; }
reads() { kepler cat "$1" | cmp - "$2"; }
rot() { printf rotten | dd of="$1" bs=1 seek=1000 conv=notrunc status=none; }
rot_file() { rot "$(find kepler-data/n1/chunks -type f -name "$(cid_of "$1")")"; }
tasks_say() { grep -qF "$1" <(kepler tasks --json); }

# store NAME BYTES
store() {
  head -c "$2" /dev/urandom >"$1"
  kepler put --json "$1" "$1" >"$1.json"
}

cluster 1
store photo 200000
store film 1300000
store note 100
cheap_repository usb/repo
kepler backup add usb "n1:$work/usb/repo" --password-file password >/dev/null
eventually backup_has '.complete_at and .running == null'
kepler rm film
kepler backup run usb --wait
kepler put --quiet film renamed
store newer 200000

mv usb/repo unplugged
rot_file photo
eventually tasks_say 'fetch lost chunks from the backup usb'
mv unplugged usb/repo
eventually health_says 'repair fetched 1 lost chunk from the backup usb'
reads photo photo
eventually grep -F 'fetched lost chunks from a backup' n1.log
curl --fail --silent --oauth2-bearer "$api_token" "$KEPLER_URL/v1/recent" |
  jq --exit-status 'any(.events[].event; .type == "repaired" and .bytes == 200000)' >/dev/null
ok 'a rotten chunk comes back once the disk is plugged in, and the operator is told'

crash 1
rot_file photo
rot_file newer
rot "$(find kepler-data/n1/chunks -type f -size 1024k)"
python3 - kepler-data/n1/kepler.db "$(cid_of film)" "$(cid_of note)" <<'PYTHON'
import sqlite3, sys
with sqlite3.connect(sys.argv[1]) as db:
    rot = "UPDATE packed_chunks SET bytes = zeroblob(length(bytes)) WHERE number IN (SELECT packed FROM chunks WHERE id IN (?, ?))"
    assert db.execute(rot, sys.argv[2:]).rowcount == 2
PYTHON
start 1
eventually health_says 'repair fetched 5 lost chunks'
reads renamed film
reads photo photo
reads note note
ok 'a small chunk comes back, and a manifest from an older snapshot that has the file under another name'

eventually grep -F 'a backup lacks lost chunks' n1.log
eventually health_says '1 chunk has no intact copy'
ok 'a chunk that is newer than the backup stays reported as lost'
