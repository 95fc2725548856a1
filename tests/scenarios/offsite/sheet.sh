#!/usr/bin/env bash
# The lines of the recovery sheet work as printed: on a read-only disk, and with a region and read-only credentials.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
demand restic
mount -t tmpfs tmpfs usb

# follow SHEET: runs its two commands against a new cluster.
follow() {
  crash 1
  cluster 1
  rm -rf restored back
  sed -n 's/^  .* restore .*/& --password-file password/p' "$1" | tee commands
  env -u AWS_DEFAULT_REGION sh -e commands
  kepler sync --quiet kepler:home back
  diff <(describe home) <(describe back)
  diff <(describe home) <(describe restored/files/home)
}

# The bucket is on a cluster of its own.
other_cluster 9
cluster 1
mkdir home
ln -s nowhere home/dangling
store_home

for target in "$work/usb" n1:usb n7:/usb s3://bucket; do
  refuses kepler: kepler backup add usb "$target" </dev/null
  if grep 'recovery sheet' said; then fail "a sheet for $target"; fi
done
ok 'a malformed target gets no sheet'

cheap_repository "usb/anna's disk"
kepler backup add usb "n1:$work/usb/anna's disk" --password-file password >disk-sheet
kepler backup run usb --wait
kepler backup remove usb
eventually remount ro usb
follow disk-sheet
ok 'a read-only disk'

crash 1
cluster 1
kepler sync --quiet home kepler:home
cheap_repository repo
kepler --url http://127.0.0.1:3009 sync --quiet repo kepler:bucket
export AWS_ACCESS_KEY_ID=root AWS_SECRET_ACCESS_KEY=$api_token
AWS_DEFAULT_REGION=attic kepler backup add cloud s3:http://127.0.0.1:3009/bucket --password-file password \
  --sample 5 >bucket-sheet 2>said
grep '5 % of the repository each month: 50 GB for each TB' said
kepler backup run cloud --wait
kepler --url http://127.0.0.1:3009 key create --read bucket/ --json >reader
AWS_ACCESS_KEY_ID=$(jq --raw-output .id reader)
AWS_SECRET_ACCESS_KEY=$(jq --raw-output .secret reader)
follow bucket-sheet
[ "$(grep -c attic commands)" = 2 ]
ok 'read-only credentials'
