#!/usr/bin/env bash
# A mass deletion through each interface is announced once, although the sending node dies.
# `protocol/records/src/history/mass_deletion/tests.rs` has the rule's other situations.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
demand openssl
start_server
cluster 3
export KEPLER_URL=http://127.0.0.1:3003
kepler alert add http://127.0.0.1:8000/ntfy/topic --after 20s

mkdir files
for number in {1..200}; do echo "$number" >"files/secret-$number"; done
kepler sync --quiet files kepler:moved
for folder in photos papers music backups; do kepler cp -r moved "$folder"; done

new_key() { kepler key create --name "$1" --read / --write / --json | jq --raw-output '.id + "." + .secret'; }
app=$(new_key app)
drive=$(new_key drive)
restic=$(new_key restic)
mover=$(new_key mover)
anna=$(new_member anna --write papers/)
kepler alert mute "${restic%.*}"
refuses "expected a key's id" kepler alert mute restic

# folders_for TOKEN: the folders of the deletions that it sees through n3.
folders_for() {
  curl --fail --silent --oauth2-bearer "$1" "$KEPLER_URL/v1/mass-deletions" | jq --raw-output '[.deletions[].folders[].folder] | sort | join(" ")'
}
is_listed() { [ "$(folders_for "$api_token")" = "$1" ]; }

KEPLER_TOKEN=$mover kepler mv moved elsewhere
KEPLER_TOKEN=$restic kepler rm -r backups
objects=$(printf '<Object><Key>secret-%s</Key></Object>' {1..200})
# The answer is 200 also if some objects fail, as they do while a node stalls.
deletes_all() {
  s3_request POST 'photos?delete=' --user "${app/./:}" --data-binary "<Delete>$objects</Delete>" \
    --header "Content-MD5: $(printf %s "<Delete>$objects</Delete>" | openssl md5 -binary | base64)" >answer &&
    ! grep '<Error>' answer
}
eventually deletes_all
eventually is_listed photos/
eventually grep 'The key app deleted 200 files in photos/.* mute '"${app%.*}"'.*KeplerFS on n1' ntfy
ok 'a deletion through S3 is announced'

# A node that dies before it has recorded a message causes a repeat. It sends to a new alert only after that.
kepler alert add http://127.0.0.1:8000/second/topic --after 20s
eventually grep 'The key app deleted' second
eventually caught_up 2

for number in {1..200}; do echo "encrypted $number" >"files/secret-$number"; done
KEPLER_TOKEN=$anna kepler sync --quiet files kepler:papers
curl --fail --silent --user "drive:$drive" --request DELETE "$KEPLER_URL/dav/music/"
crash 1
eventually grep 'anna.* overwrote 200 files in papers/' ntfy
eventually grep 'The key drive deleted 200 files in music/.*KeplerFS on n2' ntfy
ok 'the next node announces those through the API and WebDAV'

eventually is_listed 'music/ papers/ photos/'
[ "$(folders_for "$anna")" = papers/ ]
ok 'a member sees only the deletions of readable files'

at=$(grep 'anna.* overwrote' ntfy | grep --only-matching -- '--at [^ ]*' | tail -n 1)
KEPLER_TOKEN=$mover kepler restore -r papers --at "${at#--at }"
[ "$(kepler cat papers/secret-7)" = 7 ]
start 1
kepler alert unmute "${restic%.*}"
KEPLER_TOKEN=$restic kepler rm -r elsewhere
eventually grep 'The key restic deleted' ntfy
for who in 'The key app' 'The key drive' 'The key restic'; do
  [ "$(grep --count "^$who " ntfy)" = 1 ] || fail "not one message about $who: $(cat ntfy)"
done
curl --fail --silent --oauth2-bearer "$api_token" "$KEPLER_URL/v1/mass-deletions" >listed
if grep -e mover -e secret- ntfy listed; then fail 'a move or a restore is announced, or a file is named'; fi
ok 'a move and a restore are not announced, and a restart repeats nothing'
