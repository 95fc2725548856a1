#!/usr/bin/env bash
# A file that is not sent is a failure that the person sees, and its predecessor stays in the store.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
store=kepler:
count_of() { api "/v1/files?prefix=$1" | jq '[.files[] | select(.size > 0)] | length'; }
mkdir bin
printf '#!/bin/sh\necho "$@" >>%s/notifications\n' "$work" >bin/notify-send
chmod +x bin/notify-send
export PATH=$work/bin:$PATH DBUS_SESSION_BUS_ADDRESS=disabled:

once a
mkdir -p a/anna/photos
seq 3 | split --lines 1 - a/anna/photos/
echo text >a/anna/junk
once a
mv a/anna/photos a/photos
echo edited >a/photos/aa
refuses 'such as anna/' once a
refuses 'failed: 3' kepler sync --status a
says a "kepler rm 'anna/photos/aa'"
rm a/anna/junk
refuses 'exists only on this machine' once a
[ "$(count_of anna/photos/) $(count_of anna/junk)" = '3 0' ]
follow a
eventually grep 'Some files are not synchronized.*photos/aa' notifications
mv a/photos a/shared/
eventually says a 'up to date'
unfollow a
[ "$(count_of anna/photos/) $(count_of shared/photos/)" = '0 3' ]
ok 'files that are moved where the member may not write fail, and stay in the store'

admin kepler quota shared 100KB
rm a/shared/photos/aa
head -c 200K /dev/urandom >a/shared/retouched
: >notifications
follow a
eventually grep 'retouched.*quota' notifications
unfollow a
refuses quota once a
[ "$(count_of shared/photos/)" = 3 ]
admin kepler quota shared none
eventually once a
[ "$(count_of shared/photos/)" = 2 ]
ok 'a delete waits for an upload that a quota refuses'

mv a/shared/retouched a/shared/$'line\nbreak'
refuses 'cannot be stored' once a
[ "$(count_of shared/retouched)" = 1 ]
rm a/shared/line*
mkfifo a/shared/pipe
once a
says a 'up to date'
[ "$(count_of shared/retouched)" = 0 ]
ok 'a name that cannot be stored is a failure, and a pipe is none'

seq 25 | split --lines 1 - a/anna/scan
once a
rm a/anna/scan*
once a
[ "$(count_of anna/scan)" = 0 ]
ok 'files that came and went between single runs are no mass deletion'
