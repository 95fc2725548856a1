#!/usr/bin/env bash
# A restore repairs the files that the cluster lists and cannot read, and keeps newer ones.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
demand python3

restore() { kepler backup restore "n1:$work/usb/repo" --password-file password; }
restore_says() { restore 2>&1 | tee /dev/stderr | grep -F "$1" >/dev/null; }
is_intact() { kepler --token "$anna" cat "anna/$1" | cmp - "files/$1"; }
all_intact() { for file in files/*; do is_intact "${file#files/}"; done; }
listing() { curl --fail --silent --oauth2-bearer "$anna" "$KEPLER_URL/v1/files?prefix=anna/"; }
cid_of() { listing | jq --raw-output --arg name "anna/$1" '.files[] | select(.name == $name) | .cid'; }

# restart_after SQL: changes the database of the stopped node.
restart_after() {
  crash 1
  python3 -c 'import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript(sys.argv[2])' "$(find kepler-data/n1 -name '*.db')" "$1"
  start 1
}

export CHUNK_SIZE_MB=1
cluster 3
kepler cluster redundancy 2+1 --wait
anna=$(new_member anna)
mkdir files
head -c 2200000 /dev/urandom >files/film
head -c 300000 /dev/urandom >files/photo
head -c 300000 /dev/urandom >files/scan
cp files/photo files/photo-copy
echo 'a small file' >files/note
: >files/empty
kepler --token "$anna" sync --quiet files kepler:anna
eventually has_only_shards
cheap_repository usb/repo
kepler backup add usb "n1:$work/usb/repo" --password-file password >/dev/null
kepler backup run usb --wait
kepler backup remove usb
before=$(listing)

find kepler-data/n[23] -type f -name "$(cid_of scan)*" -delete
restore_says ' 1 file and 0 settings restored, 5 already there, 0 failed'
KEPLER_URL=http://127.0.0.1:3002 is_intact scan
ok 'lost shards come back'

eventually has_only_shards
crash 2 3
eventually kepler cluster forget --lost n2 n3
eventually kepler put --quiet --force password probe
restore_says ' 3 files and 0 settings restored, 3 already there, 0 failed'
all_intact
ok 'the only survivor of 2+1 gets its files back'

printf rotten | dd of="$(find kepler-data/n1 -type f -name "$(cid_of photo)")" bs=1 seek=1000 conv=notrunc status=none
find kepler-data/n1 -type f -name "$(cid_of scan)" -delete
restart_after 'UPDATE packed_chunks SET bytes = zeroblob(length(bytes))'
restore_says ' 4 files and 0 settings restored, 2 already there, 0 failed'
all_intact
[ "$(listing)" = "$before" ] || fail 'a repair has changed a version'
ok 'a rotten copy, a missing one, a small chunk and a manifest come back under their versions'

crash 1
export CHUNK_SIZE_MB=2
cluster 1
restore
restore_says ' 0 files and 0 settings restored, 6 already there, 0 failed'
find kepler-data/n1/chunks -type f -name 'baf*' -delete
restart_after 'REPLACE INTO pending_chunks SELECT id, 1, counted, size, saved FROM chunks; UPDATE totals SET chunks = 0, bytes = 0;
  DELETE FROM chunks; DELETE FROM chunk_references; DELETE FROM packed_chunks'
restore
all_intact
ok 'a file with another chunk size comes back without its manifest'

head -c 300000 /dev/urandom | kepler put --quiet --force - anna/scan
find kepler-data/n1 -type f -name "$(cid_of scan)" -delete
head -c 2200000 /dev/urandom >files/film
kepler put --quiet --force files/film anna/film
before=$(listing)
refuses '4 already there, 2 failed' restore
[ "$(listing)" = "$before" ] || fail 'a newer file was replaced'
is_intact film
ok 'newer files of the same size are kept, readable or not'

find kepler-data/n1 -type f -name "$(cid_of photo)" -delete
pack=$(find usb/repo/data -type f -size +2M)
dd if=/dev/zero of="$pack" bs=100000 count=27 conv=notrunc status=none
refuses 'anna/photo: the repository is damaged' restore
ok 'a file that the backup has lost too is named'
