#!/usr/bin/env bash
# A running backup holds its versions at no cost to a quota, and only while it has its lease.
. "$(dirname "$0")/../../harness/shell/offsite.sh"

if [ "${FULL:-}" = 1 ]; then last=3; else last=1; fi
cluster $last
anna=$(new_member anna)
kepler quota anna 13MB
# At the lowest bandwidth, this takes two minutes.
head -c 12000000 /dev/urandom | kepler --token "$anna" put --quiet - anna/old
cheap_repository usb/repo
kepler backup add usb "n$last:$work/usb/repo" --password-file password --bandwidth 0.1 >/dev/null
eventually backup_has '.running.task == "run" and .running.total > 0'

kepler --token "$anna" rm anna/old
head -c 2000000 /dev/urandom | kepler --token "$anna" put --quiet - anna/new
if kepler snapshot list / --json | grep backup-; then fail 'the hold is listed as a snapshot'; fi
refuses 'a running backup holds' kepler rm --purge anna/old
ok 'deleting a file makes room during a run'

# A lease lasts two minutes.
if [ "${FULL:-}" = 1 ]; then
  crash 3
  eventually kepler rm --purge anna/old
  ok 'the hold ends although its node never comes back'
fi
