#!/usr/bin/env bash
# What a folder remembers, its ignore files, --dry-run, --list, --pause and notifications.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
stored() { api "/v1/files?prefix=$1/" | jq --raw-output '.files[].name | select(endswith("/") | not)' | xargs; }

mkdir -p docs
echo milk >docs/list
echo diary >docs/diary
touch docs/.DS_Store "docs/~\$list"
refuses 'give kepler:FOLDER' kepler sync --two-way docs
kepler sync --two-way docs kepler:documents --exclude diary --dry-run >said
grep -q 'would send list' said
[ ! -e docs/.kepler ]
[ -z "$(stored anna)" ]
kepler sync --two-way docs kepler:documents --exclude diary
kepler sync --two-way docs kepler:documents
# shellcheck disable=SC2094 # The sync must leave its own output alone.
kepler sync --two-way docs >docs/sync.log
[ "$(stored anna)" = anna/documents/list ]
rm docs/list
kepler sync --two-way docs --dry-run >said
grep -q 'would delete list in the store' said
[ "$(stored anna)" = anna/documents/list ]
ok "a member's folder is in their home and remembers its rules, and a dry run changes nothing"

mkdir -p a/app/build b/app/build
echo old >a/app/old.log
echo mine >b/app/build/out
once a
printf 'build/\n*.log\n' >a/app/.keplerignore
once a b a
[ "$(stored shared)" = 'shared/app/.keplerignore shared/app/old.log' ]
holds a/app/old.log old
[ ! -e b/app/old.log ]
rm a/app/old.log
once a
kepler stat shared/app/old.log
ok 'an ignore file takes effect before the files beside it, and deletes nothing'

mkdir bin
printf '#!/bin/sh\necho "$*" >>"%s/notified"\n' "$work" >bin/notify-send
chmod +x bin/notify-send
key=$(key_for shared/)
PATH=$work/bin:$PATH DBUS_SESSION_BUS_ADDRESS=disabled: KEPLER_TOKEN=$key follow b
eventually says b 'up to date'
echo '*.log' >a/app/.keplerignore
once a
eventually kepler stat shared/app/build/out
kepler sync --list --json | jq --exit-status '[.folders[] | [.folder, .running]] == [["shared/", false], ["shared/", true], ["anna/documents/", false]]'
ok 'a running sync follows its ignore files, and is listed'

kepler sync --pause b
echo ours >'b/<note>'
echo theirs >'a/<note>'
once a
refuses --resume kepler sync --status b
says b ': on hold'
refuses --resume once b
holds 'b/<note>' ours
kepler sync --resume b
eventually grep 'Sync conflict .*&lt;note&gt;' notified
ok 'a paused sync waits, and a conflict is announced'

seq 40 | split --lines 1 - a/x
once a
has_all() { cat b/x* | cmp - <(seq 40); }
eventually has_all
kepler sync --pause b
age b
rm b/x*
kepler sync --unpause b
eventually grep 'needs your answer' notified
refuses 'waits for an answer' kepler sync --resume b
refuses 'give keep or apply' kepler sync --resume yes b
admin kepler key revoke "${key%%.*}"
echo text >b/revoked
if wait "$(cat b.pid)"; then fail 'a revoked key is no error'; fi
PATH=$work/bin:$PATH DBUS_SESSION_BUS_ADDRESS=disabled: KEPLER_TOKEN=$key refuses 'kepler login' kepler sync --two-way b --watch
[ "$(grep -c 'no longer valid' notified)" = 1 ]
ok 'a question is announced, and a revoked key once'

KEPLER_URL='' XDG_CONFIG_HOME=$work/new refuses 'you are not logged in' kepler ls
XDG_CONFIG_HOME=$work/new kepler login "${KEPLER_URL#http://}"
KEPLER_URL='' KEPLER_TOKEN='' XDG_CONFIG_HOME=$work/new kepler ls
ok 'a new computer is told to log in, and the address needs no scheme'
