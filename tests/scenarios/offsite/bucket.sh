#!/usr/bin/env bash
# A backup to MinIO through throttling and a killed runner. A current restic reads and prunes it.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
demand minio restic-current
export AWS_ACCESS_KEY_ID=backup AWS_SECRET_ACCESS_KEY=secret-of-the-bucket RESTIC_REPOSITORY=s3:http://127.0.0.1:9000/bucket/home
MINIO_ROOT_USER=backup MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY MINIO_UPDATE=off MINIO_BROWSER=off MINIO_CI_CD=on \
  minio server --quiet --address 127.0.0.1:9000 minio >minio.log 2>&1 &
start_server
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
restic-current unlock --remove-all
if [ "${FULL:-}" = 1 ]; then
  head -c 70M /dev/urandom >home/large
  kepler sync --quiet home kepler:home
  kepler backup run cloud --wait
fi
restic_agrees restic-current
refuses append-only kepler backup prune cloud
ok 'another node finishes the run of a killed one'

rm home/a.txt
kepler rm home/a.txt
kepler backup run cloud --wait
restic-current --quiet forget --keep-last 1 --prune --max-unused 0
kepler backup run cloud --wait
kepler backup check cloud
if grep -raF -e $AWS_SECRET_ACCESS_KEY -e X-Amz kepler-data n?.log <(kepler backup status --json); then fail 'a secret shows'; fi
ok 'backups continue after a current restic has pruned'

# These fill the first page of the listing of snapshots.
curl --fail --fail-early --silent --show-error --aws-sigv4 aws:amz:us-east-1:s3 --user "backup:$AWS_SECRET_ACCESS_KEY" \
  --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' --upload-file password 'http://127.0.0.1:9000/bucket/home/snapshots/0-[1-1000]'
crash 1 2 3
export KEPLER_URL=http://127.0.0.1:3001 CHUNK_SIZE_MB=1
cluster 1
kepler backup restore $target --password-file password
kepler sync --quiet kepler:home back
diff <(describe home) <(describe back)
ok 'a new cluster restores from the bucket'
