#!/usr/bin/env bash
# Saves and deletes that meet the move of their folder.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
start_gateway
names() { find "$1" -mindepth 1 -name .kepler -prune -o -printf '%P\n' | LC_ALL=C sort | xargs; }
# has FOLDER NAMES
has() { [ "$(names "$1")" = "$2" ] || { echo "$1 has $(names "$1")" >&2 && false; }; }

mkdir -p a/draft
seq 5 | split --lines 1 --suffix-length 1 - a/draft/
once a b
mv a/draft a/old
kepler rm shared/draft/d
echo 'hold POST /v1/folders/move' >faults
proxied once a &
eventually rm held
kepler rm shared/draft/e
: >faults
wait $!
once b
has a 'old old/a old/b old/c'
agree a b
ok 'a delete that reaches the store before the rename of its folder stays deleted'

# move NAME...: takes the steps of a folder job by hand, so that the move lasts as long as the test needs.
move() { for name; do api /v1/move --json "{\"from\": \"shared/old/$name\", \"to\": \"shared/new/$name\"}" >/dev/null; done; }
# passes TEXT: a save outside the folder arrives, so the sync has planned since the last step.
passes() { echo "$1" >b/other && eventually is_stored other "$1"; }
is_stored() { [ "$(kepler cat "shared/$1")" = "$2" ]; }
echo private >b/old/.DS_Store
proxied follow b
passes 1
rm -f held
echo 'hold PUT /v1/files/shared/old/' >faults
echo raced >b/old/raced
eventually rm held
echo 'moving GET /v1/changes' >>faults
move ''
passes 2
move a
echo 'moving GET /v1/changes' >faults
eventually is_stored old/raced raced
echo edited >b/old/a
echo new >b/old/new
passes 3
move b
says b 'waiting until the store has moved'
unfollow b
proxied follow b
passes 4
move c
: >faults
eventually is_stored new/a edited
eventually is_stored new/new new
eventually is_stored new/raced raced
unfollow b
once a
has a 'new new/a new/b new/c new/new new/raced other'
holds b/new/.DS_Store private
ok "saves during a folder's move follow it, also across a restart, and other saves do not wait for it"

mkdir -p b/name/inner
once b
echo text >a/name
once a b
holds b/name text
ok 'a folder without files gives way to a file of its name'

store=kepler:shared/inner
mkdir c
seq 3 | split --lines 1 --suffix-length 1 - c/
once c
kepler mv shared/inner shared/renamed
refuses 'seems to be renamed' once c
has c 'a b c'
kepler mv shared/renamed shared/inner
once c
kepler mv shared/inner shared/renamed
refuses 'seems to be renamed' once c
kepler sync --resume keep c
once c d
has d 'a b c'
for name in a b c; do kepler rm shared/inner/$name; done
once c
has c ''
ok 'a rename of the synchronized folder asks, and a delete of its few files does not'

store=kepler:shared/first
mkdir e
seq 3 | split --lines 1 --suffix-length 1 - e/
once e f
kepler mv shared/first shared/second
refuses 'seems to be renamed' once e
echo saved >e/a
seq 4 7 | split --lines 1 --suffix-length 1 - e/new
kepler mkdir shared/first
for folder in e f; do refuses "kepler mv --no-clobber 'shared/second' 'shared/first'" once $folder; done
holds f/a 1
refuses 'already exists' kepler mv --no-clobber shared/second shared/first
kepler mv --force shared/second shared/first
once e f
has f 'a b c newa newb newc newd'
holds f/a saved
ok 'an edit waits until the synchronized folder is back, also if its old name is in use again'

store=kepler:shared/before
mkdir i
seq 3 | split --lines 1 --suffix-length 1 - i/
once i
kepler mv shared/before shared/after
echo saved >i/a
kepler rm shared/after/c
refuses "'kepler:shared/after'\` follows it" once i
rm i/b
refuses 'seems to be renamed' once i
refuses 'is synchronized with' kepler sync --two-way i kepler:shared/first
kepler sync --two-way i kepler:shared/after --quiet
once i
store=kepler:shared/after once j
has i a
agree i j
ok 'the sync accepts the new name of its folder, and applies the changes of both sides'

store=kepler:shared/twice
mkdir -p g/one
seq 3 | split --lines 1 --suffix-length 1 - g/one/
once g
mv g/one g/two
rm -f held
echo 'hold POST /v1/folders/move' >faults
proxied follow g
eventually rm held
mv g/two g/three
echo saved >g/other
eventually is_stored twice/other saved
: >faults
eventually grep 'moved two/ to three/' g.log
unfollow g
once h
has h 'other three three/a three/b three/c'
ok 'a folder that is renamed again during its move is moved again'

store=kepler:shared/feed
mkdir -p k/many
seq 200 | split --lines 1 - k/many/
once k
key=$(key_for shared/feed/many/)
cursor=$(api /v1/changes | jq --raw-output .cursor)
api "/v1/changes?cursor=$cursor&wait=55" >first.json &
kepler mv shared/feed/many shared/feed/moved
wait $!
jq --exit-status '(.changes | length) == 402 or .moving == ["shared/feed/many/", "shared/feed/moved/"]' first.json >/dev/null
api "/v1/changes?cursor=$cursor" |
  jq --exit-status '.moving == null and [.moved[] | .from, .to] == ["shared/feed/many/", "shared/feed/moved/"]' >/dev/null
KEPLER_TOKEN=$key api "/v1/changes?cursor=$cursor" | jq --exit-status '.moved == null' >/dev/null
ok 'the feed marks a move that it shows in part, and names the target only to those who may list it'
key=$(key_for shared/feed/many/)
KEPLER_TOKEN=$key refuses 410 api "/v1/changes?cursor=$cursor"
ok 'the feed does not tell a later key which files were moved away'

head -c 3M /dev/urandom | kepler put --quiet - shared/feed/trip/day/film
follow k --bwlimit 1M
eventually test -d k/trip/day
kepler rm -rf shared/feed/trip
eventually test ! -e k/trip
unfollow k
once k
[ ! -e k/trip ]
[ "$(api '/v1/files?prefix=shared/feed/trip' | jq '.files | length')" = 0 ]
ok 'a folder that is deleted during a download stays deleted'

store=kepler:shared/chain
mkdir -p l/current l/next
echo 1 >l/current/a
echo 2 >l/next/a
once l
echo old >l/current/unsent
echo new >l/next/unsent
kepler mv shared/chain/current shared/chain/previous
kepler mv shared/chain/next shared/chain/current
once l
[ "$(cat l/previous/* l/current/* | xargs)" = '1 old 2 new' ]
[ ! -e l/next ]
ok 'a folder follows to the name that another has given up'
