#!/usr/bin/env bash
# What the local disk adds: open files, groups, watches, a full disk, and names and chunks that need care.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand_root 'other groups'
demand python3 git unshare
member_cluster 1
mkdir -p a/family
echo first >a/family/list
echo first >a/log
once a b

chgrp -R 100 b/family
chmod g+s b/family
python3 -c 'import os; os.setxattr("b/family/list", "user.tag", b"kept" * 100)'
chmod 750 a/family
once a b
echo second | tee a/family/list >a/family/new
once a b
[ "$(stat -c %g b/family/list b/family/new | xargs)" = '100 100' ]
python3 -c 'import os; assert os.getxattr("b/family/list", "user.tag") == b"kept" * 100'
ok 'a fetched file keeps the group and the extended attributes of its place'

touch -d yesterday b/.kepler/trash/*/family/list
once b
says b 'up to date'
[ -z "$(find b -name '*(conflict*')" ]
rm b/.kepler/state.db*
kepler sync --resume keep b
# The new state does not list the file, as after a crash.
echo late >>"$(echo b/.kepler/trash/*/family/list)"
once b a
grep -q late a/family/list\ \(conflict*
mkdir -p b/cache/{1..9}
follow b --exclude cache/
echo second >a/log
once a
eventually holds b/log second
echo late >>"$(echo b/.kepler/trash/*/log)"
has_late_write() { once a && grep -q late a/log\ \(conflict*; }
eventually has_late_write
ok 'a file that is written in the trash returns as a conflict copy, and one that is only touched does not'

has_watches() { [ "$(cat /proc/"$(cat b.pid)"/fdinfo/* | grep -c 'inotify wd')" = "$1" ]; }
arrives() { once a && holds "a/$1" "$2"; }
eventually has_watches 2
mkdir -p b/old/sub
echo one >b/old/sub/file
eventually arrives old/sub/file one
mv b/old b/new
eventually arrives new/sub/file one
echo two >b/new/sub/file
eventually arrives new/sub/file two
mv b/new elsewhere
eventually has_watches 2
unfollow b
# The limit holds only in this user namespace.
unshare --user --map-root-user sh -ec 'echo 1 >/proc/sys/user/max_inotify_watches; exec "$@"' - \
  kepler sync --two-way b $store --watch --exclude cache/ >b.log 2>&1 &
echo $! >b.pid
eventually says b 'not watched, so scanned every minute: 1'
unfollow b
rm -r b/cache
ok 'only synchronized folders are watched, and the status names those that cannot be'

git init --quiet --template= --initial-branch main a/repo
commit a/repo
once a b
for folder in a b; do
  echo $folder >$folder/repo/$folder
  commit $folder/repo
done
once a b a
git -C a/repo rev-list --all --count | grep -qx 3
says a 'repo/.git/refs/heads/main-conflict-'
ok 'a conflict in .git becomes a branch'

store=kepler:shared/parts
upload=/v1/uploads/$(api /v1/uploads --json '{"name": "shared/parts/film"}' | jq --raw-output .id)
for part in 1 2; do head -c 1500000 /dev/urandom | api "$upload/$part" -X PUT --data-binary @- >/dev/null; done
api "$upload/complete" --json '{"parts": 2}' >/dev/null
once c
mv c/film c/moved
transfers_under 5000 once c
touch c/moved
kepler rm shared/parts/moved >/dev/null
once c
[ ! -e c/moved ]
ok 'a file that was stored in uneven chunks does not count as edited'

store=kepler:shared/films
mkdir d small
mount -t tmpfs -o size=8m tmpfs small
for name in stored purged; do head -c 2M /dev/urandom >d/$name; done
once d small
cp d/purged purged
rm d/stored d/purged
once d
admin api /v1/purge --json '{"name": "shared/films/purged"}' >/dev/null
once small
[ "$(find small/.kepler/trash -type f -printf '%f')" = purged ]
remount size=40m small
head -c 1500K /dev/urandom >d/old
once d small
mv d/old old
once d small
cmp old small/.kepler/trash/*/old
cat /dev/zero >small/.kepler/filler 2>/dev/null || truncate --size -1M small/.kepler/filler
head -c 1200K /dev/urandom >d/new
once d small
agree d small
cmp purged small/.kepler/trash/*/purged
ok 'the trash has a cap and makes way for a download, but keeps a last copy'

# rot FILE: damages the only stored copy of the file's first chunk.
rot() {
  local cid
  cid=$(api "/v1/stat/shared/films/$1" | jq --raw-output '.chunks[0].cid')
  echo rotten | dd of="$(find kepler-data -name "$cid*")" bs=1 seek=500000 conv=notrunc status=none
}
head -c 3M /dev/urandom >d/edited
once d
rot edited
echo more >>d/edited
transfers_under 2200000 once d
kepler cat shared/films/edited | cmp d/edited
rm d/edited
ok 'an upload of changed chunks also sends one that has rotted'

has_damage() { api /v1/health --no-fail | jq --exit-status .may_have_damage; }
rm small/.kepler/filler
head -c 3M /dev/urandom >d/rotten
once d small
rot rotten
kepler cp shared/films/rotten shared/witness
mv d/rotten rotten
once d
refuses witness admin kepler verify --all
eventually has_damage
once small
cmp rotten small/.kepler/trash/*/rotten
ok 'the trash stays over its cap while the cluster reports damage'
