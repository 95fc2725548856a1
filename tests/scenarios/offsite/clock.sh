#!/usr/bin/env bash
# A lone node whose clock is a year ahead for a while dates no snapshot by it.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
demand restic
faketime=$(compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1') || skip libfaketime
export RESTIC_REPOSITORY=$work/usb/repo
cluster 1
cheap_repository usb/repo
kepler backup add usb "n1:$RESTIC_REPOSITORY" --password-file password
eventually backup_has .last

for days in 365 0; do
  crash 1
  LD_PRELOAD=$faketime FAKETIME=+${days}d FAKETIME_DONT_FAKE_MONOTONIC=1 start 1
  echo $days | kepler put -q --force - thesis
  kepler backup run usb --wait
  eventually backup_has '.running == null'
  [ "$(restic --no-cache --no-lock dump latest /files/thesis)" = $days ]
done
restic --no-cache --no-lock snapshots --json |
  jq --exit-status --arg limit "$(date -u -d '+2 days' +%F)" 'all(.time < $limit) and .[-1].parent == .[-2].id'
ok 'the latest snapshot is that of the last run'
