#!/usr/bin/env bash
# A backup to a friend's KeplerFS, set up with the commands of the guide.
. "$(dirname "$0")/../../harness/shell/offsite.sh"

friend() { KEPLER_URL=http://127.0.0.1:3002 KEPLER_TOKEN=the-token-of-the-friend "$@"; }
tag() { s3_request PUT "$1?tagging=" --header 'Content-Type: application/xml' --data "<Tagging><TagSet><Tag><Key>state</Key><Value>$2</Value></Tag></TagSet></Tagging>"; }

# guide NUMBER: prints a block of commands of the guide's section.
guide() {
  awk -v wanted="$1" '/^## / { here = /friend/ } here && /^```/ { fences++; next } here && fences == 2 * wanted - 1' \
    "$root/docs/guide/BACKUP.md"
}

configure 2 API_TOKEN=the-token-of-the-friend
other_cluster 2
cluster 1
echo 'private words' >diary
kepler put --quiet diary private-name
s3_request PUT scans
s3_request PUT 'scans?versioning=' --header 'Content-Type: application/xml' --data '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
s3_request PUT scans/deed --header 'x-amz-tagging: state=draft' --upload-file diary
tag scans/deed signed

friend bash -ec "$(guide 1)" | tail -n 1 >key.json
AWS_ACCESS_KEY_ID=$(jq --raw-output .id key.json)
AWS_SECRET_ACCESS_KEY=$(jq --raw-output .secret key.json)
export AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY
bash -ec "$(guide 2 | sed '/^export/d; s|https://[^/]*|http://127.0.0.1:3002|') --password-file password" >/dev/null
eventually backup_has '.complete_at and .running == null'
kepler backup check friend
if grep -raE 'private words|private-name|correct horse' other-data n2.log; then fail 'the friend can read it'; fi
ok 'the friend stores neither names nor contents in the clear'

friend kepler quota anna-backup 100KB
head -c 200000 /dev/urandom | kepler put --quiet - large
refuses 'the target is full or over its quota' kepler backup run friend --wait
ok "the friend's quota limits the backup"

crash 1
cluster 1
kepler backup restore s3:http://127.0.0.1:3002/anna-backup --password-file password
kepler cat private-name | cmp - diary
s3_request GET 'scans/deed?tagging=' | grep -F '<Value>signed</Value>'
ok 'a new cluster restores from the friend, with the tags of the time of the run'
