#!/usr/bin/env bash
# s3fs mounts a bucket, and files work on it, also when its node dies while a large one is written.
. "$(dirname "$0")/lib.sh"
export AWS_ENDPOINT_URL=${endpoints[0]}
aws s3 mb s3://mounted
echo "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" > password
chmod 600 password
mkdir mnt
python3 "$(dirname "$0")/relay.py" 5200 &
relay=$!
trap 'umount mnt; kill $relay' EXIT
for _ in $(seq 50); do curl -fs 127.0.0.1:5200/healthz > /dev/null && break; sleep 0.2; done
s3fs mounted mnt -o passwd_file=password,url=http://127.0.0.1:5200,use_path_request_style,endpoint=us-east-1
tree tree 20
cp -r tree mnt/
diff -r tree mnt/tree
mv "mnt/tree/sub folder/7" mnt/seven
cmp "tree/sub folder/7" mnt/seven
chmod 600 mnt/seven
test "$(stat -c %a mnt/seven)" = 600
printf '\nmore\n' >> mnt/seven
test "$(tail -1 mnt/seven)" = more
rm -r mnt/tree
test "$(ls mnt)" = seven

head -c 100000000 /dev/urandom > large
kill_soon
cp large mnt/
cmp large mnt/large
test "$(tail -1 mnt/seven)" = more
