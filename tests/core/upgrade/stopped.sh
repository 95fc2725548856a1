#!/usr/bin/env bash
# A cluster of 0.1.0 that was stopped in the middle of its work is upgraded and started, and finishes that work.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
. "$root/tests/vectors/lib.sh"
# An upload expires after a week.
open_archive "${ARCHIVE:-unfinished-1}"
configure_recorded 1 node-a
configure_recorded 2 node-b
configure_recorded 3 node-c
for number in 2 3; do configure $number SEEDS=127.0.0.1:9711; done

# on NUMBER COMMAND...: runs it against that node.
on() { KEPLER_URL=http://127.0.0.1:970$1 "${@:2}"; }

# by FILE COMMAND...: runs it with the token in that file.
by() { KEPLER_TOKEN=$(<"$1") "${@:2}"; }

# api PATH CURL-FLAG...
api() { curl --fail-with-body --silent --show-error --oauth2-bearer "$KEPLER_TOKEN" "$KEPLER_URL/v1/$1" "${@:2}"; }

remembers_old_level() { api cluster | jq --exit-status '.roster.level < 11'; }

has_finished_move() { api 'files?prefix=moving/' | jq --exit-status '.files == []'; }

has_empty_queue() { api status | jq --exit-status '.queue.depth == 0'; }

# versions_of NAME: the contents of its versions, sorted.
versions_of() {
  local version
  for version in $(api "stat/$1" | jq --raw-output '.versions[].version'); do api "files/$1?version=$version"; done | sort | xargs
}

START_PROBE=healthz start 1
eventually remembers_old_level
api files/kept/300000 | cmp - files/kept/300000
start 2
eventually remembers_old_level
eventually kepler put --force password before-the-third
cp password files/before-the-third
ok 'the first nodes start and serve, although they remember the old release of the others'

start 3
eventually has_finished_move
upload=uploads/$(<upload.id)
on 3 eventually api "$upload/2" --upload-file last-part
on 2 api "$upload/complete" --json '{"parts": 2}' >/dev/null
for number in 1 2 3; do on $number eventually has_empty_queue; done
eventually kepler health
kepler verify --all
ok 'the move, the upload and the queued copies are finished'

for number in 1 2 3; do
  on $number kepler get --quiet --recursive / "back-$number"
  # For each conflict, `files` has the head that the release served.
  diff --recursive files "back-$number"
  for name in conflicts/{1,3}; do [ "$(on $number versions_of "$name")" = 'earlier later' ]; done
done
ok 'every node serves every file, and both versions of each conflict under the same head'

for token in reader.key file.link folder.link; do by $token api files/kept/100 | cmp - files/kept/100; done
by revoked.key refuses '"status":401' api files/kept/100
refuses quota kepler put files/kept/20000 limited/large
ok 'keys, links and the quota still hold'

eventually kepler user add anna --read kept/
ok 'a user can be added'

# A link of 0.1.0 names only a path. The upgraded cluster binds it to its file or folder, which writes the folder's marker.
eventually api files/kept/
kepler mv kept/ elsewhere
kepler put password kept/100
for token in file.link folder.link; do by $token refuses '"status":40' api files/kept/100; done
ok 'a link does not open a new file under the name of its own'

crash 1 2
for file in files/queued/*; do on 3 api "$file" | cmp - "$file"; done
ok 'the node that was off has its own copies'
