#!/usr/bin/env bash
# Uploads pass a proxy that limits the size of a request, whether it answers 413 or closes the connection.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
start_gateway
mkdir laptop drive

# overwrite FILE LETTER: changes 33 MiB at the start. Equal chunks keep the test cheap.
overwrite() { head --bytes 33M /dev/zero | tr '\0' "$2" | dd of="$1" bs=1M iflag=fullblock conv=notrunc,fsync status=none; }
is_stored() { api /v1/files/shared/film | cmp - laptop/film; }

head --bytes 35M /dev/zero | tr '\0' z >laptop/film
echo 'the end' >>laptop/film
echo '413 .' >faults
proxied once laptop
grep --quiet 'PUT /v1/files/.* 413' gateway.log
is_stored
proxied refuses 'already exists' kepler put --no-clobber laptop/film shared/
proxied refuses "raise the proxy's limit" kepler append laptop/film shared/film
ok 'a refused file goes in parts, under the same condition'

echo 'reset .' >faults
overwrite laptop/film a
proxied once laptop
grep --quiet 'PATCH .* reset' gateway.log
is_stored
ok 'a patch that is cut off is replaced by the whole file'

demand_device /dev/fuse
echo '413 .' >faults
: >gateway.log
proxied kepler mount $store drive
overwrite drive/film b
overwrite laptop/film b
grep --quiet 'PATCH .* 413' gateway.log
is_stored
ok 'so is the patch of a mount, which lacks the unchanged bytes'
