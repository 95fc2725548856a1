#!/usr/bin/env bash
# Three large machines and two witnesses keep two copies. They can do without one large machine, but not without two.
. "$(dirname "$0")/../offsite/lib.sh"

# add NUMBER CAPACITY
add() {
  CAPACITY=$2 start "$1"
  eventually curl --fail --silent "http://127.0.0.1:300$1/readyz"
}

answer_has() { curl --silent --oauth2-bearer "$api_token" "$KEPLER_URL/v1/$1" | jq --exit-status "$2" >/dev/null; }

export REPLICATION_FACTOR=1
CAPACITY=100GB cluster 1
for number in 2 3; do add "$number" 100GB; done
kepler put --quiet password
eventually kepler cluster redundancy 2+1
answer_has cluster '.roster.copies == 2'
for route in ring locate/password; do eventually answer_has "$route" '.replication_factor == 1'; done
ok 'the further copies of a coded cluster do not change its replication factor'

eventually kepler cluster redundancy 2
for number in 4 5; do add "$number" 1MiB; done
mkdir files
head -c 9000000 /dev/urandom | split --bytes 300000 - files/
kepler sync --quiet files kepler:files

kill "$(cat n2.pid)" "$(cat n3.pid)"
eventually answer_has cluster '[.members[] | select(.status == "dead")] | length == 2'
refuses 'n2, n3 were not removed: the other members are too small' kepler cluster forget n2 n3
answer_has cluster '.roster | (.members | length == 5) and .kept == null'
ok 'members that are forgotten together are judged together'

refuses 'The removal of n2 goes ahead' kepler cluster forget n2 n4
eventually answer_has cluster '.roster | (.members | length == 4) and .kept == ["n3"]'
ok 'the node says which dead member it will not remove'
