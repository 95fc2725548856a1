#!/usr/bin/env bash
# s5cmd with only the endpoint set: sync both ways, and a move of a key with a space beside one with a plus.
# shellcheck source=tests/scenarios/s3/lib.sh
. "$(dirname "$0")/lib.sh"
export S3_ENDPOINT_URL=${endpoints[0]/127.0.0.1/localhost}

s5cmd mb s3://fifth
tree tree
s5cmd sync tree/ s3://fifth/tree/
s5cmd sync 's3://fifth/tree/*' back/
diff -r tree back
echo space | s5cmd pipe 's3://fifth/a b'
echo plus | s5cmd pipe 's3://fifth/a+b'
s5cmd mv 's3://fifth/a b' s3://fifth/moved
test "$(s5cmd cat s3://fifth/moved) $(s5cmd cat 's3://fifth/a+b')" = "space plus"
s5cmd rm 's3://fifth/*'
s5cmd rb s3://fifth
