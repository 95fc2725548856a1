#!/usr/bin/env bash
# A body that differs from its signed SHA-256 is refused, whether it is one chunk or more, and an object or a part.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
cluster 1 CHUNK_SIZE_MB=1
s3_request PUT bucket

# put SIGNED SENT PATH: sends one file with the signature of another.
put() {
  curl --fail-with-body --silent --show-error --aws-sigv4 aws:amz:us-east-1:s3 --user "root:$api_token" \
    --header "x-amz-content-sha256: $(sha256sum <"$1" | cut -c 1-64)" --upload-file "$2" "$KEPLER_URL/bucket/$3"
}

upload=$(s3_request POST 'bucket/parts?uploads=' | grep -oP '(?<=<UploadId>)[^<]+')
for size in 0 20 1048576 1048577; do
  head -c $size /dev/urandom >right
  head -c $((size > 0 ? size : 1)) /dev/urandom >wrong
  for path in object "parts?partNumber=1&uploadId=$upload"; do
    put right right "$path"
    refuses BadDigest put right wrong "$path"
    refuses BadDigest put wrong right "$path"
  done
  s3_request GET bucket/object | cmp - right
  s3_request GET "bucket/parts?uploadId=$upload" | grep "$(md5sum <right | cut -c 1-32)"
done
ok 'only the signed bytes are stored'
