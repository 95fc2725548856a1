#!/usr/bin/env bash
# An application keeps its S3 credentials: from the first start, through a backup, and never after their revocation.
. "$(dirname "$0")/../../harness/shell/family.sh"

# app ACCESS-KEY:SECRET METHOD PATH
app() { s3_request "$2" "$3" --user "$1"; }

secret='old, with/odd+signs'
export S3_ACCESS_KEY=wiki.app S3_SECRET_KEY=$secret S3_BUCKETS=wiki,media
cluster 1
app "wiki.app:$secret" PUT wiki/page
app "wiki.app:$secret" PUT media/image
refuses AccessDenied app "wiki.app:$secret" PUT other
refuses SignatureDoesNotMatch app wiki.app:a-wrong-guess GET wiki/page
refuses InvalidAccessKeyId app "nobody:$secret" GET wiki/page
if grep -rF "$secret" n1.log kepler-data; then fail "the secret is stored in the clear"; fi

echo another-secret >secret
refuses 'revoke it first' kepler key create --id wiki.app --secret-file secret --read wiki/
refuses 'cannot be root' kepler key create --id root --secret-file secret --read wiki/
refuses '8 to 128' kepler key create --id short --secret-file - --read wiki/ <<<short
kepler key list --json | jq --exit-status 'map(.access_key) == ["wiki.app"]'

kepler key revoke wiki.app
crash 1
start 1
eventually curl --fail --silent "$KEPLER_URL/minio/health/cluster"
refuses InvalidAccessKeyId app "wiki.app:$secret" GET wiki/page
eventually grep 'S3_ACCESS_KEY was revoked' n1.log

kepler key create --id wiki.app --secret-file secret --read wiki/
app wiki.app:another-secret GET wiki/page
refuses AccessDenied app wiki.app:another-secret PUT wiki/page
refuses SignatureDoesNotMatch app "wiki.app:$secret" GET wiki/page

kepler key create --id leaked --secret-file secret --read wiki/
kepler key revoke leaked
cheap_repository "$work/usb/repository"
kepler backup add usb "n1:$work/usb/repository" --password-file password
kepler backup run usb --wait
crash 1
unset S3_ACCESS_KEY S3_SECRET_KEY S3_BUCKETS
S3_ACCESS_KEY=leaked S3_SECRET_KEY=another-secret cluster 1
kepler backup restore "n1:$work/usb/repository" --password-file password 2>&1 | tee restored
grep 'kepler key revoke leaked' restored
app wiki.app:another-secret GET wiki/page
