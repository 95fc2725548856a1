#!/usr/bin/env bash
# Each kind of change, in single runs.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
both() { once a b a && agree a b && diff <(modes a) <(modes b); }

mkdir -p a/docs/deep a/empty
for name in one two three 'Büro <&> "x"' docs/deep/note; do echo "$name" >"a/$name"; done
head -c 5500000 /dev/urandom >a/docs/film
: >a/nothing
ln -s ../one a/docs/link
chmod 700 a/docs a/one
touch -d '1999-12-31 23:59:59.123456789' a/one
both
[ "$(stat -c %y a/one)" = "$(stat -c %y b/one)" ]
transfers_under 1 both
cp -a a c
rm -r c/.kepler
transfers_under 1 once c
says a 'up to date'
ok 'a first sync keeps modes, times and links, and equal folders need no transfer'

echo ours >a/one
echo theirs >b/one
echo edited >a/two
rm b/two
rm a/three
echo edited >b/three
both
holds a/one ours
holds a/one\ \(conflict* theirs
holds a/two edited
holds a/three edited
says a 'conflicts: 1'
ok 'both edits are kept, and an edit wins over a delete'

rm a/two
mkdir a/two
echo inner >a/two/inner
rmdir b/empty
echo file >b/empty
chmod 640 b/three
chmod 750 b/docs
ln -sfn ../three a/docs/link
both
holds b/.kepler/trash/*/two edited
mv b/.kepler/trash/"$(basename "$(dirname b/.kepler/trash/*/two)")" b/.kepler/trash/2001-01-01T000000.000Z
both
[ ! -e b/.kepler/trash/2001-01-01T000000.000Z ]
ok 'types and modes change, and the trash keeps a deleted file for a while'

echo changed | dd of=a/docs/film bs=1 seek=2500000 conv=notrunc status=none
transfers_under 2200000 both
echo more >>b/docs/film
transfers_under 600000 both
# Only the manifest travels.
truncate --size 3M a/docs/film
transfers_under 1000 both
chmod 600 a/docs/film
transfers_under 1000 both
mv a/docs a/papers
transfers_under 5000 both
ok 'only changed chunks travel, and a rename moves no file data'

mv a/papers a/notes
echo edited >b/papers/deep/note
rm b/papers/film
both
[ ! -e a/notes/film ]
holds a/notes/deep/note edited
[ ! -e a/papers ]
ok 'an edit and a delete follow a folder that the other side renamed'

rm a/three
echo private >a/debug.log
mkfifo a/pipe
touch a/$'line\nbreak'
for name in .kepler/state.db "$(printf %0300d 0)"; do echo text | kepler put --quiet - "shared/$name"; done
refuses 'its name cannot be stored' kepler sync --two-way a $store --exclude three --exclude '*.log' --bwlimit 1M
says a 'skipped: 2'
refuses 'debug.log' kepler stat shared/debug.log
rm a/pipe a/line*
kepler rm "shared/$name"
kepler sync --two-way a --exclude '!'
both
holds a/three edited
ok 'skipped names are reported, and changing the rules deletes nothing'

mkdir outside
ln -s ../outside a/door
echo text | kepler put --quiet - shared/door/file
both
rmdir outside
holds a/door/file text
[ "$(readlink b/door\ \(conflict*)" = ../outside ]
ok 'no link is followed, and one that has the name of a folder makes way'

# The first write reads the name before the second, and ends after it.
has_upload() { [ "$(metric requests_in_flight)" -gt 1 ]; }
in_conflict() {
  { echo slow && eventually has_upload && echo quick | kepler put --quiet - shared/race; } | api /v1/files/shared/race --upload-file -
  kepler stat shared/race --json | jq -e '.versions | length == 2'
}
eventually in_conflict
echo text | kepler put --quiet - shared/implied/file
KEPLER_TOKEN=$(kepler key create --name reader --read shared/ --json | jq -r '.id + "." + .secret') once reader
kepler cat shared/race | cmp - reader/race
says reader 'up to date'
both
[ "$(sort a/race* | xargs)" = 'quick slow' ]
ok "the store's concurrent versions become files, and a read-only key follows the head"

# surface FIRST SECOND: saves a file in each folder in turn, and then stores both saves again as concurrent versions.
surface() {
  local marks=() folder
  for folder; do
    echo "save ${#marks[@]}" >"$folder/draft"
    both
    marks+=("Kepler-Attributes: sync=$(kepler stat shared/draft --json | jq -r '.versions[0].attributes.sync')")
  done
  put() { api /v1/files/shared/draft --header "${marks[$1]}" --upload-file - >/dev/null; }
  at_once() {
    { echo 'save 1' && eventually has_upload && echo 'save 0' | put 0; } | put 1
    kepler stat shared/draft --json | jq -e '.versions | length == 2' && [ "$(kepler cat shared/draft)" = 'save 1' ]
  }
  eventually at_once
  once b
  both
}
surface a a
[ "$(cat a/draft*)" = 'save 1' ]
surface a b
[ "$(sort a/draft* | xargs)" = 'save 0 save 1' ]
ok "a save that surfaces late is dropped if its writer has replaced it, and is otherwise kept"

# The status lists 100 files, and the sync sends 48 at a time.
count=$(scaled 520 110)
mkdir a/many
seq "$count" | split --lines 1 - a/many/
crash 1
refuses 'no response' once a
says a offline
says a "and $((count - 100)) more"
start 1
both
ok 'offline changes are pending, and more than one batch of them catches up'
