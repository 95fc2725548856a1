#!/usr/bin/env bash
# What the machines of a family learn from each other through the cluster, and a member who synchronizes all her folders.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
syncs_have() { api /v1/syncs | jq --exit-status ".syncs | $1"; }
mkdir a b all
seq 120 | split --lines 4 - a/x
seq 1000 1119 | split --lines 4 - a/y
once a b

rm a/x*
refuses paused once a
kepler sync --resume apply a
once a b
agree a b
ok 'a mass deletion that was approved on one machine goes on without a question on another'

follow b
eventually syncs_have '.[0] | .user == "anna" and .folder == "shared/" and .last_sync and .stuck_since == null'
kill -STOP "$(cat b.pid)"
for file in a/y*; do api "/v1/files/shared/${file#a/}" --request DELETE; done
kill -CONT "$(cat b.pid)"
eventually syncs_have '.[0].reason // "" | contains("30 files would be deleted here")'
kepler sync --resume keep b
eventually syncs_have 'length == 1 and .[0].stuck_since == null'
unfollow b
ok 'another deletion is still asked about, and the cluster shows that device as stuck until the answer'

store=kepler:
for name in anna/mine films/old/one trips/2026/two trips/hidden ben/secret; do echo $name | admin kepler put --quiet - $name; done
admin kepler user set anna --read films
once all
holds all/anna/mine anna/mine
holds all/films/old/one films/old/one
[ "$(cd all && echo *)" = 'anna films shared' ]
echo new >all/anna/new
echo stray >all/stray
refuses 'stray: you may not store files here' once all
kepler stat anna/new
rm all/stray
ok 'a member synchronizes her home and her shared folders, and is told of a file outside them'

follow all
eventually says all ': running'
admin kepler user set anna --revoke shared --write trips/2026
echo changed | admin kepler put --quiet - shared/yaa
# A write that she may see ends the wait of the feed.
echo wake | kepler put --quiet - anna/wake
eventually holds all/trips/2026/two trips/2026/two
rm all/shared/yab
echo later >all/anna/later
eventually kepler stat anna/later
unfollow all
[ "$(find all/shared -type f | wc -l)" = 29 ] && [ ! -e all/trips/hidden ] || fail "$(find all -type f)"
admin kepler user set anna --write shared
has_returned() { once all && holds all/shared/yaa changed; }
eventually has_returned
[ -e all/shared/yab ]
admin kepler stat shared/yab
ok 'a folder that is added is fetched, and one that is taken away and given back loses nothing'
