#!/usr/bin/env bash
# What only a fresh look shows of a coded cluster: copies that a write has fallen back to, and wrong shards.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
demand python3

# falsify SHARD: flips a bit, and corrects the CRC-64/NVME at the end. A CRC is linear, so only the difference is computed.
falsify() {
  python3 - "$1" <<'PYTHON'
import sys
with open(sys.argv[1], "r+b") as file:
    shard = bytearray(file.read())
    shard[-1008] ^= 1
    change = 1
    for _ in range(8 * 1000):
        change = change >> 1 ^ (0x9A6C9329AC4BC9B5 if change & 1 else 0)
    shard[-8:] = (int.from_bytes(shard[-8:], "little") ^ change).to_bytes(8, "little")
    file.seek(0)
    file.write(shard)
PYTHON
}

export INVENTORY_INTERVAL_SECS=86400 PROMISE_SECS=10
cluster 3
eventually kepler cluster redundancy 2+1 --wait
head -c 300000 /dev/urandom >photo
kill -STOP "$(cat n3.pid)"
eventually kepler put --quiet --force photo
kill -CONT "$(cat n3.pid)"
kepler cluster redundancy --wait
for number in 1 2 3; do grep -q . <(find "kepler-data/n$number/chunks" -name '*.2-1.?') || fail "n$number has no shard"; done
ok 'waiting for a conversion includes the copies that a write has fallen back to'

eventually has_only_shards
eventually kepler verify --all
for index in 0 2; do
  shard=$(find kepler-data/n*/chunks -name "*.2-1.$index" -print -quit)
  cp "$shard" right
  falsify "$shard"
  refuses 'wrong content under a valid checksum' kepler verify --all
  eventually cmp "$shard" right
  eventually kepler verify --all
done
ok 'verify finds a wrong data or parity shard, and has it rebuilt'

key=$(kepler key create --name test --read photo --json | jq --raw-output '.id + "." + .secret')
shard=$(find kepler-data/n*/chunks -name '*.2-1.0' -print -quit)
# A node reads its own shard first.
[[ $shard =~ /n([1-3])/ ]]
KEPLER_URL=http://127.0.0.1:300${BASH_REMATCH[1]}
eventually caught_up "${BASH_REMATCH[1]}"
cp "$shard" right
falsify "$shard"
KEPLER_TOKEN=$key refuses 'kepler verify' kepler get photo fetched
[ ! -e fetched ] || fail 'a damaged file got its name'
kepler get photo fetched --quiet
cmp photo fetched
eventually cmp "$shard" right
ok 'a download has a wrong shard rebuilt, or names the command that does'
