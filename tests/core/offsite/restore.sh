#!/usr/bin/env bash
# The ordinary day: single files come back from a configured backup. The worst day: a new cluster that is too small.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
target=n1:$work/usb/repo

says() {
  "${@:2}" >said 2>&1 || fail "${*:2}: $(cat said)"
  grep -qF -- "$1" said || fail "${*:2} does not say '$1': $(cat said)"
}
restore_all() { kepler backup restore "$target" --password-file password "$@"; }
rot() { printf rot | dd of="$1" bs=1 seek=40 conv=notrunc status=none; }

HISTORY_DAYS=90 cluster 3
kepler cluster redundancy 2+1 --wait >/dev/null
anna=$(new_member anna)
for name in anna/thesis anna/notes/a anna/notes-b; do kepler put --quiet - $name <<<draft; done
head -c 3000000 /dev/urandom >film
kepler put --quiet film anna/film
s3_request PUT ledger --header 'x-amz-bucket-object-lock-enabled: true'
s3_request PUT ledger/free --upload-file password
rule='<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>9</Days></DefaultRetention></Rule>'
s3_request PUT 'ledger?object-lock=' \
  --data "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>$rule</ObjectLockConfiguration>"
cheap_repository usb/repo
says 'on the same disk as the files' kepler backup add usb "$target" --password-file password
first=$(kepler backup run usb --wait --json | jq --raw-output .last.id)
kepler put --quiet --force - anna/thesis <<<final
kepler backup run usb --wait >/dev/null

grep -F 'but on the same disk as the files' <(curl --fail --silent --oauth2-bearer "$api_token" "$KEPLER_URL/v1/summary")
says "$first" kepler backup snapshots usb
refuses 'there is no backup' kepler backup snapshots other
refuses 'may not operate' kepler --token "$anna" backup restore usb anna/thesis
refuses 'has no anna/note:' kepler backup restore usb anna/note
refuses 'another file has this name' kepler backup restore usb anna/thesis --snapshot "$first"
kepler rm anna/notes/a anna/notes-b
before=$(kepler ls -r --json anna/)
says 'would replace anna/thesis' kepler backup restore usb --dry-run --replace --snapshot "$first"
grep -F 'would create anna/notes/a' said
grep -F '0 users and no settings' said
[ "$(kepler ls -r --json anna/)" = "$before" ] || fail 'a dry run has written'
kepler backup restore usb anna/notes --json | jq --slurp --exit-status 'map(.restored) == [1]'
kepler backup restore usb anna/thesis --snapshot "$first" --to old/ >/dev/null
[ "$(kepler cat anna/thesis old/thesis | xargs)" = 'final draft' ]
says '1 file (1 replaced)' kepler backup restore usb anna/thesis --replace --snapshot "$first"
[ "$(kepler cat anna/thesis)" = draft ]
ok 'a path comes back in its place, elsewhere, or over a newer file'

jq --null-input --arg target "$target" '{$target, secrets: {password: "correct horse"}}' |
  curl --fail --silent --oauth2-bearer "$api_token" --json @- "$KEPLER_URL/v1/backup-restore" |
  jq --slurp --exit-status 'map(.type) - ["progress"] == ["failed", "total"]'
ok 'an earlier client gets only the lines that it knows'

kepler quota anna 1MB >/dev/null
last=$(kepler backup run usb --wait --json | jq --raw-output .last.id)
crash 1 2 3
CAPACITY=2MB cluster 1
refuses 'the files may not fit' restore_all
grep -F 'the old cluster used 2+1, but 2+1 needs 3 members' said
grep -F '1 user and the missing settings' said
says anna kepler user list
says '90 days' kepler history /
if kepler --token "$anna" ls anna/; then fail 'a device sees a half-restored folder'; fi
ok 'users and settings come back although the files do not fit'

crash 1
cluster 3
rot usb/repo/snapshots/"$first"*
for file in usb/repo/index/*; do rot "$file"; done
says 'changes to 2+1' restore_all --dry-run
kepler cluster redundancy --json | jq --exit-status '.redundancy == "copies"'
says 'kepler alert add' restore_all
cat said
grep -qF "snapshot $first is damaged and was skipped" said
kepler cluster redundancy --json | jq --exit-status '.redundancy == "2+1"'
kepler --token "$anna" cat anna/film | cmp - film
if s3_request HEAD ledger/free --head | grep -i retain-until; then fail 'the restore has locked a file'; fi
ok 'with room, 2+1 and all files come back, despite a quota and a damaged index'

rot usb/repo/snapshots/"$last"*
refuses 'may be newer' restore_all anna/film
refuses 'may be newer' restore_all anna/thesis --replace
[ "$(kepler cat anna/thesis)" = draft ]
refuses "$last is damaged" kepler backup snapshots "$target" --password-file password
ok 'a damaged snapshot that may be the newest is a failure'
