#!/usr/bin/env bash
# At a full quota, deleting makes room, retries are cheap, and one busy file blocks no other.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
store=kepler:
stored() { api "/v1/files?prefix=$1" | jq --raw-output '[.files[] | select(.size > 0) | .name] | join(" ")'; }
loopback_bytes() { awk '$1 == "lo:" {print $2}' /proc/net/dev; }

admin kepler quota anna 3MB
once a
mkdir -p a/anna a/shared
head -c 2950000 /dev/urandom >a/anna/film
once a
mv a/anna/film a/anna/cut
echo credits >>a/anna/cut
head -c 2000000 /dev/urandom | split --bytes 100000 - a/anna/photo
refuses 'keeps 1 file that you deleted until anna/cut is sent' once a
[ "$(stored anna/)" = anna/film ]
ok 'a file that was renamed and edited is not deleted to make room'

before=$(loopback_bytes)
refuses quota once a
sent=$(($(loopback_bytes) - before))
[ "$sent" -lt 500000 ] || fail "the retry moved $sent bytes"
ok 'a retry sends no content'

rm a/anna/cut
once a
says a 'up to date'
[ "$(stored anna/photo | wc --words) $(stored anna/film)" = '20 ' ]
ok 'a delete makes room for the files that it waited for, in one run'

admin kepler quota shared 100KB
head -c 40000 /dev/urandom >a/shared/inbox
for _ in 1 2 3 4; do
  once a
  echo mail >>a/shared/inbox
done
for text in draft final; do
  echo $text >a/shared/letter
  refuses 'shared/inbox is saved too often' once a
  [ "$(api /v1/files/shared/letter)" = $text ]
done
refuses 'saved too often' kepler mv --force shared/letter shared/inbox
[ "$(api /v1/versions/shared/inbox | jq '.versions | length')" = 4 ]
admin kepler rm --purge --keep-current shared/inbox
eventually once a
ok 'a busy file is refused by name, keeps its history, and blocks no other file'

ben_key=$(new_member ben)
ben() { KEPLER_TOKEN=$ben_key "$@"; }
admin kepler rm --purge --deleted -rf anna
head -c 950000 /dev/urandom | kepler put --quiet - anna/club/film
kepler access anna/club/ --write ben
ben once b
head -c 200000 /dev/urandom >b/anna/club/clip
rm b/anna/club/film
ben once b
[ "$(stored anna/club/)" = anna/club/clip ]
ok "a member's delete makes room in a quota that he may not read"

mkdir -p b/ben/trip
head -c 900000 /dev/urandom >b/ben/trip/video
echo plan >b/ben/trip/plan
ben once b
mv b/ben/trip b/anna/club/
ben refuses quota once b
[ "$(ben stored ben/)" = 'ben/trip/plan ben/trip/video' ]
rm b/anna/club/trip/video
ben once b
[ "$(stored anna/club/trip/)" = anna/club/trip/plan ]
ok 'a folder that did not fit is moved once its large file is deleted'
