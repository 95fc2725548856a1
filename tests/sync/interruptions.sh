#!/usr/bin/env bash
# What happens between two steps of a sync: hidden writes, refusals, crashes and lost permissions.
. "$(dirname "$0")/lib.sh"
cluster 3
mkdir a b

# The second write finds the page dirty, so it sends no event and sets no time.
printf 000 >a/mapped
follow a
{ eventually kepler stat shared/mapped && echo 111 && eventually sh -c 'kepler cat shared/mapped | grep 111' && echo 222; } |
  python3 -c 'import mmap, os, sys
page = mmap.mmap(file := os.open("a/mapped", os.O_RDWR), 0)
for line in sys.stdin:
    page[:] = line.strip().encode()
    if line.startswith("111"): os.utime(file)'
sleep 35
eventually sh -c 'kepler cat shared/mapped | grep 222'
unfollow a
ok 'a write through mapped pages arrives'

echo short >a/note && once a b
head -c 2M /dev/urandom >long
kepler quota shared 1MB
cp long a/note
refuses quota once a
echo short >a/note && once a
kepler quota shared none
cp long b/note
eventually once b
once a
cmp long a/note
ok "another machine's write is not taken for one that was refused"

echo first >a/small && head -c 3M /dev/urandom >a/slow && once a
follow b --bwlimit 20K
is_recorded() {
  python3 -c 'import sqlite3; assert ("small",) in sqlite3.connect("b/.kepler/state.db").execute("SELECT path FROM entries WHERE has_base")'
}
eventually is_recorded
unfollow b
[ ! -e b/slow ]
echo second >b/small
once b a
holds a/small second
ok 'a crash during a long transfer keeps the results of the others'

kepler sync --quiet --delete $store a
kepler sync --quiet a kepler:copy
says a 'up to date'
refuses 'copy/.kepler' kepler ls copy/.kepler/
ok 'a one-way sync neither deletes nor copies the state'

token=$(kepler user add anna --write shared --read films --json | jq '{user: .user.name, code, password: "correct horse"}' |
  curl --fail --silent --json @- "$KEPLER_URL/v1/sessions" | jq --raw-output .token)
KEPLER_TOKEN=$token follow b
echo one >b/shown && eventually kepler stat shared/shown
kepler user set anna --revoke films
once a && echo two >a/shown && once a
eventually holds b/shown two
kepler user set anna --revoke shared
echo three >a/shown && once a
eventually says b 'may not list'
wait "$(cat b.pid)" || true
kepler user set anna --write shared
KEPLER_TOKEN=$token once b
holds b/shown three
ok 'changes during the loss of a permission arrive once it is back'

crash 1
echo later >a/later
eventually once a b
holds b/later later
ok 'a sync starts while the only node that it was given is down'
