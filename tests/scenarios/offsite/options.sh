#!/usr/bin/env bash
# The options of a backup, a cancelled run, the repair of an append-only backup, and a second cluster at the same target.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
demand restic restic-current
export RESTIC_REPOSITORY=$work/usb/repo
cheap_repository usb/repo
cluster 1
add() { kepler backup add usb "n1:$RESTIC_REPOSITORY" --password-file password "$@"; }
store_home
head -c 6000000 /dev/urandom | kepler put -q - large
for name in cache/file cachet; do kepler put -q password $name; done

for source in no-name no/target; do
  kepler backup restore $source </dev/null && exit 1
  [ $? = 2 ]
done
refuses 'cannot exclude the whole store' add --exclude /
refuses '10 Mbit/s is 1.25' add --bandwidth 10Mbit
add --bandwidth 0.1 --keep-daily 9 --keep-weekly 0 --keep-monthly 6 --keep-yearly 3 --exclude cahce >said 2>&1
grep 'the excluded folder cahce/ does not exist' said
backup_has '.options.keep == {daily: 9, weekly: 0, monthly: 6, yearly: 3}'
eventually backup_has '.running.task == "run" and .running.bytes > 50000'
backup_has '.running.bytes < 10000000' || fail 'the progress of a pack shows only at its end'
kepler backup cancel usb
eventually rmdir usb/repo/locks
backup_has '.running == null and .last == null and .attempts[-1].error == "it was cancelled"'
grep 'no task to cancel' <(kepler backup cancel usb)
ok 'a slow run is cancelled, and releases its lock'

refuses 'required arguments' kepler backup set usb
refuses 'there is no backup' kepler backup set other --every 1h
refuses 'cannot exclude the whole store' kepler backup set usb --exclude /
refuses 'from a second to a year' kepler backup set usb --every 400d
kepler backup run usb
eventually backup_has '.running.task == "run"'
kepler backup set usb --exclude /home --shared-bandwidth --keep-daily 2
eventually backup_has '.last.files == 3 and .running == null'
backup_has '.options | .excludes == ["home/"] and .keep.daily == 2 and .keep.yearly == 3 and .bytes_per_second == null'
refuses 'from 0 to 100' kepler backup set usb --sample 101
kepler backup set usb --no-exclude --every 2d --sample 5%
backup_has '.options.excludes == [] and .options.keep.daily == 2 and .options.sample_percent == 5 and .every_secs == 172800'
ok 'settings change in place, also for the run that is under way'

kepler backup remove usb
rm -r usb/repo
cheap_repository usb/repo
kepler rm large
add --exclude /cache --append-only
refuses 'takes no retention' kepler backup set usb --keep-daily 1
kepler backup run usb --wait
curl --fail --silent --oauth2-bearer "$api_token" "$KEPLER_URL/v1/status" | jq --exit-status '.bandwidth.used_bytes_per_second == 0' ||
  fail 'a backup to a disk has used the bandwidth limit of repair'
[ "$(restic --no-cache ls latest | grep ^/files/cache)" = /files/cachet ]
rm usb/repo/index/*
kepler backup run usb --wait --json | jq --exit-status '.last.read_bytes == 0'
restic_agrees
ok 'a folder is left out, and packs without an index are not sent again'

printf rot | dd of="$(find usb/repo/data -type f -size +4M)" bs=1 seek=100000 conv=notrunc status=none
refuses 'corrupt or missing' kepler backup check usb
kepler backup remove usb
add --exclude /cache --append-only --json | jq --exit-status '.damaged_packs == 1'
health_says 'the backup usb has damaged packs'
kepler backup run usb --wait >said
grep -oE 'restic repair [a-z0-9 ]+' said | sed 's/^restic/restic-current --no-cache --quiet/' | bash -e
restic-current --no-cache --quiet prune --max-unused 0
kepler backup check usb
restic_agrees
ok 'the repair that status names makes a prune by restic safe'

ln -s repo usb/alias
refuses 'the backup usb uses this repository' kepler backup add twin "n1:$work/usb/alias" --password-file password
kepler backup add twin "n1:$work/usb/alias" --password-file password --exclude cache --append-only >/dev/null
refuses 'the backup twin uses the same repository' kepler backup set usb --no-exclude
kepler backup remove twin
AWS_ACCESS_KEY_ID=root AWS_SECRET_ACCESS_KEY=$api_token \
  refuses 'this cluster itself' kepler backup add own "s3:$KEPLER_URL/own" --password-file password
ok 'a target that is no second place is refused'

kepler backup restore usb cachet --to cache --snapshot latest
kepler cat cache/cachet | cmp - password
refuses 'cachet is a file' kepler backup restore usb 'home/*' --to cachet
ok 'a restore gives no file the name of a folder'

crash 1
cluster 1
kepler put -q password hello.txt
refuses 'the backup of another cluster' add
backup_has '. == null'
add --take-over >/dev/null
eventually backup_has '.last.files == 1'
ok 'another cluster continues the repository only when it is told to'
