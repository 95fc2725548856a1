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
