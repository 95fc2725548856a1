#!/usr/bin/env bash
# One path does not hold up another, and a folder's rename is one step.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
stored() { [ "$(api '/v1/files?prefix=shared/many/x' | jq '[.files[] | select(.size > 0)] | length')" = "$1" ]; }
mkdir -p a/many
seq 40 | split --lines 1 - a/many/x
once a b

mkdir -p a/.git/objects
echo object >a/.git/objects/pack
once a
rm a/.git/objects/pack a/many/xa[a-j]
once a
stored 30
truncate --size 0 a/many/xa[k-z]
echo text >a/unrelated
refuses paused once a
stored 30
[ "$(kepler cat shared/unrelated)" = text ]
kepler sync --resume keep a
once a b
stored 40
holds b/.git/objects/pack object
agree a b
[ "$(cat a/many/* | wc --lines)" = 40 ]
ok 'emptied files count as deleted, a question holds no other file, and keep undoes the earlier deletes too'

echo private >b/many/.DS_Store
mv a/many a/renamed
before=$(metric requests_total)
once a b
[ $(($(metric requests_total) - before)) -lt 40 ] || fail 'the files were moved one by one'
holds b/renamed/.DS_Store private
[ ! -e b/many ]
rm b/renamed/.DS_Store
agree a b
ok 'a renamed folder is moved as a whole, with its excluded files'

mkdir a/app a/site
echo key >a/app/.keplerignore
echo page >a/site/index
once a b
echo secret | tee b/app/key >b/site/key
rm -r a/app
mv a/site a/www
once a
kepler sync --two-way b --exclude /site/key --quiet
once b a
holds b/www/index page
[ -z "$(find a -name key)" ]
says b 'still hides files here'
holds b/www/key secret
rm -r b/app b/www/key
ok "another machine's delete or rename lets no excluded file through"

mkdir a/loose
echo object >a/loose/object
echo letter >a/draft
once a b
inode=$(stat --format %i b/draft)
rm -r a/loose
mv a/draft a/letter
head -c 3M /dev/urandom >a/pack
once a
follow b --bwlimit 4K
eventually holds b/letter letter
[ "$(stat --format %i b/letter)" = "$inode" ]
unfollow b
holds b/loose/object object
once b
agree a b
ok 'a file leaves the disk only after the downloads of its round, and a renamed one is not fetched'

head -c 40M /dev/urandom >a/large
follow a --bwlimit 100K
eventually says a large
echo text >a/small
eventually kepler stat shared/small
refuses large kepler stat shared/large
rm a/large
ok 'a small file passes a large one'

# Reading this sparse file would take hours.
truncate --size 8T a/huge
echo text >a/passing
eventually kepler stat shared/passing
says a huge
rm a/huge
ok 'a save does not wait until a large file is hashed'

exec 5>a/small
echo half >&5
echo text >a/later
eventually kepler stat shared/later
echo whole >&5
exec 5>&-
is_whole() { kepler cat shared/small | grep whole; }
eventually is_whole
[ "$(api /v1/versions/shared/small | jq --compact-output '[.versions[].size]')" = '[11,5]' ]
ok 'a file that is open is sent once it is closed'

kill -TERM "$(cat a.pid)"
wait "$(cat a.pid)" || true
once a b
agree a b
ok 'a sync that a signal has stopped goes on'
