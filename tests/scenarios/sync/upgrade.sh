#!/usr/bin/env bash
# A folder that an earlier release synchronized continues, with the changes that both sides had made since.
. "$(dirname "$0")/../../harness/shell/sync.sh"
. "$root/tests/vectors/lib.sh"
demand sqlite3
open_archive "${ARCHIVE:-folder-1}"
configure_recorded 1 node-a
start 1
# An unpacked state is a copy, which would be set aside. One that names no origin is trusted.
for state in */.kepler/state.db; do sqlite3 "$state" "DELETE FROM meta WHERE key = 'origin'"; done

# Releases before 0.4.0 have no deletes that wait, and follow no renamed folder.
if [ -e laptop/moved-to ]; then
  says laptop "kepler rm 'shared/moved-from'"
  on_device ben sync --two-way laptop kepler:former --dry-run 2>&1 | grep 'was renamed'
  ok 'the folder remembers the delete that waits, and its former name in the store'
fi

# Before 0.5.0, no rule follows a renamed folder, and nothing is asked about a shared one.
if [ -e tablet ]; then
  refuses 'the shared folder trip/ would be deleted' on_device ben sync --two-way tablet kepler:ben
  on_device ben sync --resume keep tablet
  on_device ben sync --two-way tablet kepler:ben
  holds tablet/trip/photo trip/photo
  [ "$(kepler ls ben/letters/)" = ben/letters/sent ]
  ok 'the question about a shared folder can be answered, and rules still apply to a renamed folder'
fi

cp --archive laptop expected
echo edited >expected/edited-there
echo added >expected/added-there
rm expected/deleted-there
kepler ls --recursive --json shared/kept/ >kept.json

for folder in laptop desktop; do
  on_device ben sync --two-way $folder "$store"
  agree expected $folder
  diff <(modes laptop) <(modes $folder)
done
[ -x desktop/kept/1 ]
still_says kept.json ls --recursive shared/kept/
kepler ls --recursive --json shared/ >all.json
jq --exit-status 'all(.files[]; .conflicts == 0)' all.json >/dev/null
ok 'edits and deletions arrive without conflicts, and unchanged files are not sent again'

on_device ben sync --two-way laptop "$store"
agree expected laptop
still_says all.json ls --recursive shared/
says laptop 'up to date'
ok 'another pass changes nothing'
