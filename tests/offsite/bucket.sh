#!/usr/bin/env bash
# A backup to MinIO through throttling, a killed runner and a lost chunk.
. "$(dirname "$0")/lib.sh"
demand restic restic-current minio
export AWS_ACCESS_KEY_ID=backup AWS_SECRET_ACCESS_KEY=secret-of-the-bucket RESTIC_REPOSITORY=s3:http://127.0.0.1:9000/bucket/home
MINIO_ROOT_USER=backup MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY MINIO_UPDATE=off MINIO_BROWSER=off MINIO_CI_CD=on \
  minio server --quiet --address 127.0.0.1:9000 minio >minio.log 2>&1 &
python3 "$root/tests/offsite/server.py" &
export CHUNK_SIZE_MB=64
cluster 3
store_home
eventually curl --fail http://127.0.0.1:9000/minio/health/cluster
target=s3:http://127.0.0.1:8000/bucket/home
refuses SignatureDoesNotMatch env AWS_SECRET_ACCESS_KEY=wrong kepler backup add cloud $target --password-file password
refuses 'redirects are not followed' kepler backup add cloud s3:http://127.0.0.1:8000/moved --password-file password

touch hold-index
kepler backup add cloud $target --append-only --password-file password
eventually test -e holding
runner=$(kepler backup status --json | jq -r '.backups[0].running.node[1:]')
crash "$runner"
rm hold-index
export KEPLER_URL=http://127.0.0.1:300$((runner % 3 + 1))
eventually backup_has '.complete_at and .running == null'
start "$runner"
restic unlock --remove-all
if [ "${FULL:-}" = 1 ]; then
  head -c 70M /dev/urandom >home/large
  kepler sync --quiet home kepler:home
  kepler backup run cloud --wait
fi
restic_agrees
refuses append-only kepler backup prune cloud
ok 'another node finishes the run of a killed one'

eventually kepler health
cid=$(head -c 200000 /dev/urandom | kepler put --durability all --json - doomed | jq -r .cid)
find kepler-data -name "$cid*" -delete
refuses 'doomed: no reachable node' kepler backup run cloud --wait
kepler backup remove cloud
refuses 'wrong password' kepler backup add cloud $target --password-file home/a.txt
kepler backup add cloud $target --password-file password --every 2s
eventually health_says 'the backup cloud is late'
if grep -raF -e $AWS_SECRET_ACCESS_KEY -e X-Amz kepler-data n?.log <(kepler backup status --json); then fail 'a secret shows'; fi
ok 'an unreadable file is named, and makes the backup late'

add() {
  curl --fail-with-body --silent --oauth2-bearer "$KEPLER_TOKEN" --header 'Kepler-Client: test' "$KEPLER_URL/v1/backups" \
    --json "{\"name\": \"$1\", \"target\": \"n1:/$1\", \"secrets\": {\"password\": \"p\"}}"
}
refuses '1 to 40' add "$(printf '%041d' 0)"
for name in {2..8}; do add "$name" >/dev/null; done
refuses 'at most 8' add 9

# These fill the first page of the listing of snapshots.
curl --fail --fail-early --silent --show-error --aws-sigv4 aws:amz:us-east-1:s3 --user "backup:$AWS_SECRET_ACCESS_KEY" \
  --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' --upload-file password 'http://127.0.0.1:9000/bucket/home/snapshots/0-[1-1000]'
crash 1 2 3
export KEPLER_URL=http://127.0.0.1:3001 CHUNK_SIZE_MB=1
cluster 1
refuses 'lacks files that were unreadable' kepler backup restore $target --password-file password
kepler sync --quiet kepler:home back
diff <(describe home) <(describe back)
ok 'a restore says that its snapshot is incomplete'

refuses ' 1 failed' kepler backup restore $target --password-file password
printf ransom | dd of=back/a/film bs=1 seek=4400000 conv=notrunc status=none
touch --reference home/a/film back/a/film
kepler sync --quiet --checksum back kepler:home
refuses 'home/a/film: another file has this name' kepler backup restore $target --password-file password
ok 'a restore compares contents, whatever their chunks and times'
