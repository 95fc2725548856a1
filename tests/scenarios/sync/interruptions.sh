#!/usr/bin/env bash
# What happens between two steps of a sync: hidden writes, refusals, crashes and lost permissions.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand python3
member_cluster 1
mkdir a b pages

# The second write finds the page dirty, so it sends no event and sets no time.
printf 000 >pages/mapped
store=kepler:anna/pages follow pages
{ eventually kepler stat anna/pages/mapped && echo 111 && eventually sh -c 'kepler cat anna/pages/mapped | grep 111' && echo 222; } |
  python3 -c 'import mmap, os, sys
page = mmap.mmap(file := os.open("pages/mapped", os.O_RDWR), 0)
for line in sys.stdin:
    page[:] = line.strip().encode()
    if line.startswith("111"): os.utime(file)'
# The sync finds it when it reads recent files again. The end of this script waits for that.

echo short >a/note
once a b
head -c 2M /dev/urandom >long
admin kepler quota shared 1MB
cp long a/note
refuses quota once a
echo short >a/note
once a
admin kepler quota shared none
cp long b/note
eventually once b
once a
cmp long a/note
ok "another machine's write is not taken for one that was refused"

echo first >a/small
head -c 3M /dev/urandom >a/slow
once a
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
kepler sync --quiet a kepler:anna/copy
says a 'up to date'
refuses 'copy/.kepler' kepler ls anna/copy/.kepler/
ok 'a one-way sync neither deletes nor copies the state'

token=$(new_member ben --write shared --read films)
KEPLER_TOKEN=$token follow b
echo one >b/shown
eventually kepler stat shared/shown
admin kepler user set ben --revoke films
once a
echo two >a/shown
once a
eventually holds b/shown two
admin kepler user set ben --revoke shared
echo three >a/shown
once a
eventually says b 'may not list'
wait "$(cat b.pid)" || true
admin kepler user set ben --write shared
KEPLER_TOKEN=$token once b
holds b/shown three
ok 'changes during the loss of a permission arrive once it is back'

eventually sh -c 'kepler cat anna/pages/mapped | grep 222'
ok 'a write through mapped pages arrives'
