#!/usr/bin/env bash
# Three large machines and two witnesses keep two copies. They can do without one large machine, but not without two.
. "$(dirname "$0")/../../harness/shell/nodes.sh"

answer_has() { curl --silent --oauth2-bearer "$api_token" "$KEPLER_URL/v1/$1" | jq --exit-status "$2" >/dev/null; }

export REPLICATION_FACTOR=1
CAPACITY=100GB cluster 1
for number in 2 3; do CAPACITY=100GB start $number; done
kepler put --quiet password
eventually kepler cluster redundancy 2+1
answer_has cluster '.roster.copies == 2'
for route in ring locate/password; do eventually answer_has "$route" '.replication_factor == 1'; done
ok 'the further copies of a coded cluster do not change its replication factor'

eventually kepler cluster redundancy 2
for number in 4 5; do CAPACITY=1MiB start $number; done
eventually answer_has cluster '.roster.witnesses == ["n4", "n5"]'
for number in {1..5}; do eventually alive 5 kepler --url "http://127.0.0.1:300$number"; done
mkdir files
# The node's last periodic measurement shows so little that the witnesses could hold it.
seq 20 | split --lines 1 - files/small-
kepler sync --quiet files kepler:files
eventually answer_has cluster '.members[] | select(.id == "n1") | .used > 0'
head -c 9000000 /dev/urandom | split --bytes 300000 - files/
kepler sync --quiet files kepler:files

kill "$(cat n2.pid)" "$(cat n3.pid)"
eventually answer_has cluster '[.members[] | select(.status != "alive") | [.id, .status]] == [["n2", "dead"], ["n3", "dead"]]'
refuses 'n2, n3 were not removed: the other members are too small' kepler cluster forget n2 n3
eventually answer_has cluster '.roster | (.members | length == 5) and .kept == ["n2", "n3"]'
ok 'members that are forgotten together are judged together, by what is stored now'

refuses 'The removal of n2 goes ahead' kepler cluster forget n2 n4
eventually answer_has cluster '.roster | (.members | length == 4) and .kept == ["n3"]'
ok 'the node says which dead member it will not remove'
