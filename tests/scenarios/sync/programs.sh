#!/usr/bin/env bash
# Real programs in watched folders, while a node dies.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand vim git
member_cluster 3
mkdir a b
follow a
KEPLER_URL=http://127.0.0.1:3002 follow b

echo draft >a/letter
for word in one two three; do
  vim -u NONE -es -c 'set nocompatible writebackup backupcopy=no backupskip=' -c "s/.*/$word/" -c wq a/letter
  eventually holds b/letter $word
done
echo first >b/report.docx
eventually agree a b
echo lock >'b/~report.docx'
echo second >b/new.tmp
mv b/report.docx b/old.tmp
mv b/new.tmp b/report.docx
rm b/old.tmp 'b/~report.docx'
mv b/letter b/Letter
eventually agree a b
holds a/report.docx second
ok 'vim, a save by rename and a case-only rename'

git init --quiet --template= --initial-branch main a/repo
mkdir a/repo/src
echo main >a/repo/src/file
echo old >a/repo/old
commit a/repo
git -C a/repo checkout --quiet -b other
rm -r a/repo/src
echo other >a/repo/src
mv a/repo/old a/repo/new
commit a/repo
eventually agree a b
crash 1
git -C b/repo checkout --quiet main
eventually agree a b
holds a/repo/src/file main
git -C a/repo fsck
[ -z "$(git -C a/repo --no-optional-locks status --porcelain)" ]
ok 'git checkout, across a failover'

crash 2
echo offline >a/Letter
eventually says a offline
start 1 2
eventually holds b/Letter offline
[ -z "$(find a b -name '*(conflict*')" ]
ok 'it catches up after an outage, and one writer at a time made no conflict'

unfollow a b
crash 1
echo later >a/later
eventually once a b
holds b/later later
ok 'a sync starts while the only node that it was given is down'
