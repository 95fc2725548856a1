#!/usr/bin/env bash
# An owner signs in by the logged link, and reaches another machine's disks and the targets of backups through one node.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
mount -t tmpfs tmpfs usb
other_cluster 9
cluster 1

eventually grep -q 'http://127.0.0.1:3001/settings/setup#signin=' n1.log
code=$(sed -n 's/.*#signin=\([^ ]*\).*/\1/p' n1.log)
KEPLER_TOKEN=$(curl --fail --silent --json "{\"code\": \"$code\"}" "$KEPLER_URL/v1/signins/redeem" | jq --raw-output .token)
[[ $(kepler open) == */settings/setup#signin=* ]]
KEPLER_TOKEN=$(api_token=$KEPLER_TOKEN new_member anna --admin)
[[ $(kepler open) == */files/#signin=* ]]
kepler invite &>said
ok 'the logged link leads to an admin'

mkdir second
KEPLER_SETTINGS_SOURCE=user-file CHUNK_DIRS=$work/second start 2
eventually kepler disk list --machine n2
kepler disk drain --machine n2 "$work/second" --json | jq --exit-status '.node == "n2" and .disks[1].state == "drained"'
refuses "$work/second" kepler disk forget --machine n2 /none
refuses 'n7 is not a member' kepler disk list --machine n7
ok "another machine's disks"

# stops_at WORDS TARGET FLAG...: adding a backup says these words, and shows no password.
stops_at() {
  refuses "$1" kepler backup add new "${@:2}" </dev/null
  if grep 'KeplerFS recovery sheet' said; then fail "a sheet for $2"; fi
}

# passes TARGET: adding a backup gets as far as its new password.
passes() { refuses 'type the password back' kepler backup add new "$1" </dev/null; }

passes "n2:$work/usb/deep/repo"
if grep 'same disk' said; then fail 'a warning for another file system'; fi
[ -z "$(ls -A usb)" ] || fail 'the check left something on the disk'
cheap_repository usb/repo
stops_at "--set BACKUP_DIRS='$work/usb,$work/other'" "n2:$work/other"
stops_at 'has other files' "n2:$work/usb"
stops_at 'already has a repository' "n2:$work/usb/repo"
stops_at 'the whole store' "n2:$work/usb/new" --exclude /
remount ro usb
stops_at 'cannot write' "n2:$work/usb/new"
ok "a folder on another machine"

provider() { admin kepler --url http://127.0.0.1:3009 "$@"; }
bucket=s3:http://127.0.0.1:3009/bucket
export AWS_ACCESS_KEY_ID=root AWS_SECRET_ACCESS_KEY=$api_token
passes $bucket
grep 'the bucket does not exist' said
add_at_terminal() { script --quiet --return --command "kepler backup add new $1" /dev/null; }
refuses cancelled add_at_terminal $bucket <<<n
if grep 'recovery sheet' said; then fail 'a sheet for a missing bucket'; fi
[ -z "$(provider ls)" ] || fail 'the check created the bucket'
refuses 'type the password back' add_at_terminal $bucket <<<$'y\n'
[ -n "$(provider ls)" ] || fail 'the bucket was not created before the sheet'
passes $bucket/home
[ -z "$(provider ls bucket/)" ] || fail 'the check left something in the bucket'
AWS_SECRET_ACCESS_KEY=wrong stops_at SignatureDoesNotMatch $bucket
provider key create --read bucket/ --json >reader
AWS_ACCESS_KEY_ID=$(jq -r .id reader) AWS_SECRET_ACCESS_KEY=$(jq -r .secret reader) stops_at AccessDenied $bucket
provider key create --read bucket/ --add bucket/ --json >adder
AWS_ACCESS_KEY_ID=$(jq -r .id adder) AWS_SECRET_ACCESS_KEY=$(jq -r .secret adder) \
  stops_at 'every run deletes its lock' $bucket/locked --append-only --password-file password
provider key create --read typo/ --json >reader
AWS_ACCESS_KEY_ID=$(jq -r .id reader) AWS_SECRET_ACCESS_KEY=$(jq -r .secret reader) \
  refuses 'create the missing bucket' add_at_terminal "${bucket%/*}/typo" <<<y
head -c 2000000 /dev/zero | provider put --quiet - bucket/foreign/config
stops_at 'belongs to no repository' $bucket/foreign
stops_at 'this cluster itself' s3:http://127.0.0.1:3002/anna
cheap_repository repo
provider sync --quiet repo kepler:bucket/old
stops_at 'already has a repository' $bucket/old
kepler backup add new $bucket/old --password-file password >/dev/null
stops_at 'exists already' $bucket/home
ok 'a bucket'

if grep '#signin=' n2.log; then fail 'a machine that joined a cluster with a user logged a link'; fi
kill "$(cat n2.pid)"
is_down() { grep 'n2 is down' <(kepler disk list --machine n2 2>&1); }
eventually is_down
ok 'a machine that is down'
