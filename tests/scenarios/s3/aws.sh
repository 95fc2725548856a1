#!/usr/bin/env bash
# The AWS command line: mb, cp, ls, sync, mv, presign, rb, and a file in parts while their node dies.
. "$(dirname "$0")/lib.sh"
export AWS_ENDPOINT_URL=${endpoints[0]} AWS_MAX_ATTEMPTS=2
quiet=--only-show-errors

aws s3 mb s3://first
tree tree
aws s3 cp $quiet --recursive tree s3://first/tree
aws s3 ls "s3://first/tree/sub folder/" | grep ' deep/$' > ls
test "$(aws s3 ls --recursive s3://first | wc -l)" = "$(find tree -type f | wc -l)"
rm "tree/sub folder/3"
echo changed > "tree/sub folder/4"
aws s3 sync $quiet --delete tree s3://first/tree
export AWS_ENDPOINT_URL=${endpoints[1]}
aws s3 sync $quiet s3://first/tree back
diff -r tree back
aws s3 mv $quiet "s3://first/tree/sub folder/4" s3://first/moved
test "$(curl -fsS "$(aws s3 presign s3://first/moved)")" = changed

head -c "$(scaled 100M 9M)" /dev/urandom > large
kill_soon
anywhere aws s3 cp $quiet large s3://first/large
export AWS_ENDPOINT_URL=${endpoints[1]}
aws s3 cp $quiet s3://first/large again
cmp large again
aws s3 rb --force s3://first
