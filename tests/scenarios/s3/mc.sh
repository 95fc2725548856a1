#!/usr/bin/env bash
# The MinIO client with only an alias set: mirror, pipe, move, tags and anonymous access.
# shellcheck source=tests/scenarios/s3/lib.sh
. "$(dirname "$0")/lib.sh"
export MC_UPDATE=off

mc alias set kepler "${endpoints[0]/127.0.0.1/localhost}" root keplerfs
mc mb kepler/minio
tree tree
mc mirror --quiet tree kepler/minio/tree
mc mirror --quiet kepler/minio/tree back
diff -r tree back
head -c 20000000 /dev/urandom > large
mc pipe --part-size 6MiB kepler/minio/piped < large
mc mv kepler/minio/piped kepler/minio/large
mc cat kepler/minio/large | cmp - large
mc tag set kepler/minio/large colour=red
mc tag list kepler/minio/large | grep red
mc anonymous set download kepler/minio
mc anonymous get kepler/minio | grep download
curl -fsS "$S3_PUBLIC_ENDPOINT/minio/large" | cmp - large
mc anonymous set none kepler/minio
mc anonymous get kepler/minio | grep private
mc cp large kepler/minio/public/large
mc anonymous set download kepler/minio/public
mc anonymous get kepler/minio/public | grep download
curl -fsS "$S3_PUBLIC_ENDPOINT/minio/public/large" | cmp - large
mc anonymous set none kepler/minio/public
mc anonymous get kepler/minio | grep private
mc rb --force kepler/minio
