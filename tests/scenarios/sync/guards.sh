#!/usr/bin/env bash
# Accidents lose nothing, and say how to go on.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand python3
member_cluster 1
stored() { [ "$(api '/v1/files?prefix=shared/x' | jq '.files | length')" = "$1" ]; }
mkdir a disk b
mount -t tmpfs -o size=4m tmpfs disk
mount --bind disk b
seq 120 | split --lines 4 - a/x
once a b

rm -rf a/*
refuses '30 in the store' once a
kepler sync --resume keep a
once a
agree a b
refuses 'not paused' kepler sync --resume apply a
rm -rf a
refuses 'lost its .kepler' once a
kepler sync --resume keep a
once a
agree a b
ok 'rm -rf pauses, and the files come back'

for _ in 1 2; do
  mkdir away
  mv a/xa[a-n] away
  once a
  mv away/* a
  rmdir away
  once a
done
ok 'files that came back no longer count as deleted'

refuses 'is a file' kepler sync --two-way other $store/xaa
XDG_CONFIG_HOME=$work/home/.config kepler login "$KEPLER_URL"
XDG_CONFIG_HOME=$work/home/.config kepler sync --two-way home kepler:anna/home
[ "$(api '/v1/files?prefix=anna/home/' | jq --raw-output '.files[].name')" = anna/home/.config/ ]
ok 'a file is no folder, and the saved login stays on its machine'

follow b
eventually says b ': running'
refuses 'another kepler process' kepler sync --two-way b $store --watch --quiet
refuses 'is synchronized with kepler:shared/' kepler sync --two-way a kepler:anna
refuses 'cannot be used' kepler sync --two-way a $store --delete
umount --lazy b
eventually grep 'may not be mounted' b.log
refuses 'may not be mounted' kepler sync --status b
echo new >a/new
once a
stored 30
[ -z "$(ls -A b)" ]
mount --bind disk b
eventually agree a b
ok 'an unmounted disk pauses until it is back'

rm a/x*
refuses paused once a
# A watcher would carry out the first deletes before it sees the others.
kill -STOP "$(cat b.pid)"
kepler sync --resume apply a
once a
kill -CONT "$(cat b.pid)"
stored 0
eventually agree a b
unfollow b
ok 'an intended mass deletion goes on, and a running sync does not ask again'

mkdir a/sub
echo text >a/sub/file
once a b
mount -t tmpfs tmpfs a/sub
once a b
holds b/sub/file text
umount a/sub
exec 5>>b/new
echo replaced >a/new
once a
refuses 'open in another program' once b
echo late >&5
exec 5>&-
once b a
grep -q late a/new\ \(conflict*
ok 'a mount hides no files, and an open file is not replaced'

python3 -c 'import os, time
file = os.open("a/growing", os.O_WRONLY | os.O_CREAT)
while os.pwrite(file, os.urandom(8), 0): time.sleep(0.001)' &
writer=$!
is_refused() { grep 'still being written' <(once a 2>&1); }
eventually is_refused
kill $writer && wait $writer || true
head -c 5M /dev/urandom >a/large
admin kepler quota shared 1MB
refuses quota once a
says a 'failed: 1'
admin kepler quota shared none
eventually once a
refuses 'No space left' once b
refuses 'No space left' dd if=/dev/zero of=b/filler
refuses 'is full' once b
rm b/filler
remount size=20m disk
once b
agree a b
ok 'a file that is being written, a full quota and a full disk only delay'

key=$(new_member ben --write shared)
KEPLER_TOKEN=$(key_for other/) refuses 'may not list' once b
KEPLER_TOKEN=$key follow b
echo text >b/keyed
eventually kepler stat shared/keyed
eventually says b 'up to date'
kill -STOP "$(cat n1.pid)"
echo text >b/unsent
eventually says b unsent
kill -CONT "$(cat n1.pid)"
admin kepler key revoke "${key%%.*}"
echo text >b/revoked
if wait "$(cat b.pid)"; then fail 'a revoked key is no error'; fi
says b 'kepler login'
once b a
ok 'a revoked key ends the sync'

crash 1
cp -a kepler-data backup
start 1
echo newer >a/keyed
echo newer >a/since
once a b
crash 1
rm -r kepler-data
mv backup kepler-data
start 1
for folder in a b; do refuses 'restored from a backup' once $folder; done
holds a/keyed newer
for folder in a b; do kepler sync --resume keep $folder; done
once a b a c
agree a c
holds c/since newer
grep -q newer c/keyed*
crash 1
member_cluster 1
refuses --new-cluster once a
agree a c
kepler sync --two-way a --new-cluster --quiet
once a fresh
agree c fresh
ok 'neither a restored nor a new cluster removes a local file'
