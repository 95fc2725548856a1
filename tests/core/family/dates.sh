#!/usr/bin/env bash
# A file that was uploaded without a date keeps the time of that upload until it is edited.
. "$(dirname "$0")/../../harness/shell/sync.sh"
cluster 1

# dates FOLDER: what a sync to a new local folder gets.
dates() {
  rm -rf copy
  kepler sync --quiet "kepler:$1" copy
  find copy -type f -printf '%P %T@\n' | sort
}
is_dated() { diff uploaded <(dates "$1"); }
attributes() { kepler stat "$1" --json | jq --compact-output '.versions[0].attributes // {}'; }

api /v1/files/one/native --request PUT --data old >/dev/null
api /dav/one/dav --request PUT --data old
s3_request PUT one/s3 --data old
s3_request PUT one/rclone --data old --header 'x-amz-meta-mtime: 1500000000'
echo old | kepler put --quiet - one/piped
dates one >uploaded
[ "$(wc -l <uploaded)" = 5 ]

# Each step comes first for one file, since the first pins the date.
kepler mv one/native one/aside
kepler mv one/aside one/native
s3_request PUT one/aside --header 'x-amz-copy-source: one/s3' >/dev/null
api /dav/one/aside --request MOVE --header 'Destination: /dav/one/s3'
kepler rm --force one/piped
kepler restore one/piped
kepler mv one two
is_dated two
s3_request GET two/s3 --dump-header headers --output /dev/null
if grep -i x-amz-meta headers; then fail 'S3 shows metadata that no client stored'; fi
ok 'renames and an undelete keep the date'

api /v1/files/two/late --request PUT --data old >/dev/null
dates two >uploaded
before=$(date -u +%FT%T.%NZ)
eventually kepler ls two --at "$before"
api /v1/files/two/late --request PUT --data new >/dev/null
kepler sync --quiet kepler:two mirror
kepler restore -r two --at "$before"
is_dated two
kepler sync --quiet kepler:two mirror
holds mirror/late old
kepler restore -r two --at "$before" --dry-run --json >again
if grep -F two/late again; then fail 'the restore would be repeated'; fi
ok 'a restore keeps the date, reaches a mirror, and is not repeated'

api '/v1/files/two/native?at=0' --request PATCH --data new >/dev/null
api /dav/two/dav --request PUT --header 'Content-Range: bytes 0-2/3' --data new
api /v1/compose --json '{"to": "two/s3", "pieces": [{"from": "two/s3", "length": 2}, {"text": "!"}]}' >/dev/null
echo more | kepler append - two/piped
[ "$(dates two | comm -13 uploaded - | cut -d ' ' -f 1 | xargs)" = 'dav native piped s3' ]
ok 'an edit moves the date'

api /v1/files/full --request PUT --data old --header "Kepler-Attributes: k=$(printf '%08190d' 0)" >/dev/null
full=$(attributes full)
kepler mv full moved
[ "$(attributes moved)" = "$full" ]
ok 'a file with full attributes still moves'
