#!/usr/bin/env bash
# s3cmd: mb, put, get, sync, del, rb.
. "$(dirname "$0")/lib.sh"

cat > config <<END
[default]
access_key = $AWS_ACCESS_KEY_ID
secret_key = $AWS_SECRET_ACCESS_KEY
use_https = False
signature_v2 = False
END
at() {
  local host=${AWS_ENDPOINT_URL#http://}
  s3cmd --quiet --config config --region us-east-1 --host "$host" --host-bucket "$host" "$@"
}
export AWS_ENDPOINT_URL=${endpoints[0]}

at mb s3://third
tree tree
at sync tree/ s3://third/tree/
export AWS_ENDPOINT_URL=${endpoints[1]}
mkdir back
at sync s3://third/tree/ back/
diff -r tree back
head -c 40000000 /dev/urandom > large
kill_soon
anywhere at put large s3://third/large
anywhere at get --force s3://third/large again
cmp large again
anywhere at del --recursive --force s3://third
anywhere at rb s3://third
