#!/usr/bin/env bash
# A key for one folder, such as one that a member makes for an app, may not read chunks.
# It still resumes downloads and compares files.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
key=$(kepler key create --name app --read shared/ --write shared/ --json | jq --raw-output '.id + "." + .secret')
member() { KEPLER_TOKEN=$key kepler "$@" --quiet; }
mkdir a got
head -c 5M /dev/urandom >a/film
member sync a $store

partial=got/.film.$(kepler stat shared/film --json | jq --raw-output '.versions[0].cid').part
{ head -c 3M a/film && head -c 1500K /dev/urandom; } >"$partial"
transfers_under 2200000 member get shared/film got/film
cmp a/film got/film
mv got/film "$partial"
# Only the manifest is fetched.
transfers_under 1000 member get shared/film got/film
cmp a/film got/film
ok 'a download keeps the good chunks of its partial file'

touch -d 2020-01-01 a/film
transfers_under 1000 member sync a $store
transfers_under 1000 member sync $store got
[ "$(stat -c %y a/film)" = "$(stat -c %y got/film)" ]
echo changed | dd of=a/film bs=1 seek=5000000 conv=notrunc status=none
member sync a $store
member sync $store got
cmp a/film got/film
ok 'a one-way sync tells a touched file from one that was changed in place'
