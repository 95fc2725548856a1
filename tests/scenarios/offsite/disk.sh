#!/usr/bin/env bash
# A backup to a disk, from its first run to the loss of all nodes.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
demand restic
export RESTIC_REPOSITORY=$work/usb/first
mount -t tmpfs -o size=20m tmpfs usb
cluster 3
kepler cluster redundancy 2+1 --wait
store_home
echo 'a file' | kepler put -q - both
echo 'in a folder' | kepler put -q --content-type text/x-odd - both/inside
kepler quota home 1GB
kepler history home --keep 30d
key=$(kepler key create --read home/ --json | jq -r '.id + "." + .secret')
s3_request PUT ledger --header 'x-amz-bucket-object-lock-enabled: true'
for body in password home/a.txt; do s3_request PUT ledger/k --upload-file $body --header 'x-amz-object-lock-legal-hold: ON'; done
rule='<Rule><Status>Enabled</Status><Filter/><Expiration><Days>9</Days></Expiration></Rule>'
s3_request PUT 'ledger?lifecycle=' --data "<LifecycleConfiguration>$rule</LifecycleConfiguration>"
crash 3

refuses BACKUP_DIRS kepler backup add usb "n2:$work/elsewhere" --password-file password
refuses 'type the password back' kepler backup add usb "n2:$RESTIC_REPOSITORY" </dev/null
refuses 'may not operate' kepler --token "$key" backup status
backup_has '. == null'
coproc kepler backup add usb "n2:$RESTIC_REPOSITORY" --json
adding=$!
read -r sheet <&"${COPROC[0]}"
jq -r .password <<<"$sheet" >password
cat password >&"${COPROC[1]}"
wait $adding
kepler backup run usb --wait
restic_agrees
if grep -raF -e private -e a.txt -e ledger usb; then fail 'the target has readable text'; fi
if grep -raFf password kepler-data ./*.log <(kepler backup status --json); then fail 'the password shows'; fi
ok 'restic restores a coded cluster with a node down'

# The rest opens the repository some twenty times.
kepler backup remove usb
echo 'correct horse' >password
eventually rm -r usb/first
RESTIC_REPOSITORY=$work/usb/repo
cheap_repository usb/repo
kepler backup add usb "n2:$RESTIC_REPOSITORY" --password-file password >/dev/null
kepler backup run usb --wait
kepler mv home moved
kepler backup run usb --wait --json | jq --exit-status '.last.read_bytes == 0'
kepler mv moved home
mount -t tmpfs tmpfs usb
refuses 'plugged in' kepler backup run usb --wait
[ -z "$(ls usb)" ] || fail 'the empty mount point was written to'
umount usb
head -c 2000000 /dev/urandom >home/new
kepler sync --quiet home kepler:home
remount size=5m usb
refuses 'No space left' kepler backup run usb --wait
remount size=20m usb
kepler backup run usb --wait
kepler snapshot list / --json | grep backup- && fail 'a run has left its snapshot'
ok 'a rename reads nothing, and an unplugged or full disk is named'

# restic gives a new lock up if another one appears at once. It reads only when it keeps its own, and a pipe holds 64 KiB.
{ head -c 200K /dev/zero && touch reading && sleep infinity; } | restic backup --stdin >/dev/null &
eventually test -e reading
refuses 'was locked at' kepler backup prune usb
kill -INT $!
eventually rmdir usb/repo/locks
restic --quiet forget --keep-last 1 --prune --max-unused 0
pack=$(find usb/repo/data -type f -size +4M)
printf rot | dd of="$pack" bs=1 seek=100000 conv=notrunc status=none
refuses 'corrupt or missing' kepler backup check usb
eventually backup_has '.damaged_packs == 0 and (.warnings[0] | contains("replaced so far: 1"))'
kepler backup check usb
restic_agrees
ok 'both programs prune, and a corrupt pack is replaced'

s3_request DELETE 'ledger?lifecycle='
kepler rm home/a.txt
kepler --url http://127.0.0.1:3002 backup restore "n2:$RESTIC_REPOSITORY" --password-file password
kepler cat home/a.txt | cmp - home/a.txt
refuses NoSuchLifecycleConfiguration s3_request GET 'ledger?lifecycle='
ok 'its own backup gives a cluster a file back, but no rule that it has removed'

crash 1 2
cluster 1
new_key=$(kepler key create --read home/ --json | jq -r '.id + "." + .secret')
remount ro usb
refuses 'wrong password' kepler backup restore "n1:$RESTIC_REPOSITORY" --password-file home/a.txt
refuses 'no such snapshot' kepler backup restore "n1:$RESTIC_REPOSITORY" --password-file password --snapshot 00000000
kepler backup restore "n1:$RESTIC_REPOSITORY" --password-file password
kepler --token "$new_key" ls home/
kepler --token "$key" sync --quiet kepler:home back
diff <(describe home) <(describe back)
[ "$(kepler cat both both/inside)" = $'a file\nin a folder' ]
grep -q text/x-odd <(kepler ls -l both/)
grep -q '30 days' <(kepler history home)
kepler quota --json | jq --exit-status '.quotas[0].bytes == 1000000000'
[ "$(kepler cat "$(kepler ls -r from-backup/locked/ledger/k/)")" = 'correct horse' ]
s3_request GET 'ledger?lifecycle=' >/dev/null
refuses 'hold' kepler rm --purge ledger/k
kepler key revoke "${key%%.*}"
echo newer | kepler put -q --force - both/inside
refuses 'both/inside: another file has this name' kepler backup restore "n1:$RESTIC_REPOSITORY" --password-file password
grep ' 0 files and 0 settings restored, .* 1 failed' said
kepler --token "$key" ls home/ && exit 1
ok 'a new cluster gets files, locks, settings and working keys back, and keeps newer files and revocations'
