#!/usr/bin/env bash
# Tidying one laptop does not surprise the other members.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
start_gateway
store=kepler:
ben_key=$(new_member ben --write shared)
ben() { KEPLER_TOKEN=$ben_key "$@"; }
# sees FOLDER FILES
sees() {
  local files
  files=$(api "/v1/files?prefix=$1" | jq --raw-output '.files[].name | select(endswith("/") | not)' | xargs)
  [ "${files//$1/}" = "$2" ] || fail "$1 has '$files', not '$2'"
}
answer() { kepler sync --resume "$1" "$2" && once "$2"; }

ben once b
once a
mkdir a/shared/photos
seq 20 | split --lines 1 - a/shared/photos/
touch --date 2017-07-14 a/shared/photos/*
once a
ben once b
rm -r b/shared/photos
ben refuses '20 in the store' once b
ben answer apply b
ok 'old files that were just fetched are not deleted without a question'

mkdir a/anna/{papers,private}
echo 1 >a/anna/papers/ticket
echo 2 >a/anna/private/diary
once a
kepler access anna/papers/ --write ben
cp -a a/anna/papers copy
rm -r a/anna/papers
mv copy a/anna/papers
once a
echo 3 >a/anna/papers/ticket
echo secret >a/anna/private/key
kepler sync --two-way a --exclude /anna/private/key --quiet
rm -r a/anna/papers
mv a/anna/private a/anna/papers
refuses 'replaced the shared folder anna/papers/' once a
ben sees anna/ papers/ticket
sees anna/private/ diary
answer keep a
holds a/anna/papers/ticket 3
holds a/anna/papers\ \(conflict*/diary 2
if kepler ls -r anna | grep /key; then fail 'an excluded file was sent'; fi
ben sees anna/ papers/ticket
ben once b
mv b/anna/papers b/ben/
mkdir b/anna/papers
echo 4 >b/anna/papers/note
if said=$(ben once b 2>&1); then fail 'no question was asked'; fi
[[ $said == *'replaced the shared folder'* && $said != *'fetched again'* ]] || fail "$said"
sees anna/papers/ ticket
ben answer apply b
sees anna/papers/ 'note ticket'
ok 'a shared folder that its owner or a member has replaced is filled only after a question'

once a
mv a/anna/papers a/shared/
refuses 'stop sharing it first' once a
sees shared/ ''
mv a/shared/papers a/anna/trip
echo '502 POST /v1/folders/move' >faults
if proxied once a; then fail 'a move without an answer is no failure'; fi
ben sees anna/ 'papers/note papers/ticket'
once a
ben sees anna/ 'trip/note trip/ticket'
ok 'a folder keeps its members if its move is refused, or gets no answer'

for name in film scan; do echo $name >a/anna/trip/$name; done
echo secret >a/anna/trip/key
kepler sync --two-way a --exclude /anna/trip/key --quiet
without_film() { ben kepler sync --two-way b --exclude /anna/papers/film --quiet; }
without_film
rm b/anna/trip/note
mv b/anna/trip/ticket b/anna/trip/receipt
kepler rm anna/trip/scan
admin kepler rm --purge --deleted -rf anna/trip
mv a/anna/trip a/anna/rome
once a
without_film
once a
sees anna/rome/ 'film receipt'
[ "$(echo b/anna/*/*)" = b/anna/rome/receipt ]
ok "a member's changes and both machines' rules follow a rename, also with an empty trash"

rm -r a/anna/rome
refuses 'would be deleted for all members' once a
ben sees anna/ 'rome/film rome/receipt'
answer apply a
refuses 'there is no' kepler access anna/rome/
ok 'a shared folder ends only after a question'

echo 5 | kepler put --quiet - anna/club/list
kepler access anna/club/ --write ben
mkdir -p {a,first}/anna/club
echo 6 >a/anna/club/diary
echo 7 >first/anna/club/plan
refuses 'the shared folder anna/club/' once first
answer apply first
once a
ben sees anna/ 'club/list club/plan'
holds a/anna/club\ \(conflict*/diary 6
ok 'only a first sync offers to merge a local folder into one that was shared meanwhile'

printf '/club/own/\n*.env\n' >a/anna/.keplerignore
echo /anna/club/mine >b/.keplerignore
mkdir a/anna/{club/own,app}
echo secret | tee a/anna/club/own/key >a/anna/app/a.env
once a
ben once b
mv a/anna/club a/anna/team
mv a/anna/app a/shared/
once a a
echo secret >b/anna/club/mine
rm b/anna/club/plan
echo 8 >b/anna/club/list
ben once b b
once a
sees anna/team/ list
sees shared/app/ ''
holds a/anna/team/list 8
holds b/anna/team/mine secret
ok 'what an ignore file hid stays hidden after a rename on either side'

for number in {1..20}; do api "/v1/files/shared/scans/$number" --request PUT --data "scan $number" >/dev/null; done
ben once b
rm -r b/shared/scans
ben refuses '20 in the store' once b
ben answer keep b
ok 'files without a modification time do not count as temporary'

mv b/shared/scans b/ben/
ben refuses 'moved out of a shared folder' once b
ben answer keep b
holds b/shared/scans/1 'scan 1'
ben kepler rm -rf ben/scans
rm -r b/ben/scans
ben once b
mv b/shared/scans b/ben/moved
ben refuses '20 in the store' once b
ben answer apply b
sees shared/scans/ ''
ben kepler stat ben/moved/1 >/dev/null
ok 'many files leave a shared folder only after a question'
