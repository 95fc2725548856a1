#!/usr/bin/env bash
# Two copies at once have to send 48 MiB to a new owner, which is more than they may hold in memory.
. "$(dirname "$0")/../../harness/shell/nodes.sh"

cluster 1
for name in a b; do head -c 24M /dev/urandom | kepler put --quiet - "films/$name"; done
kepler repair --pause
start 2
eventually alive 2 kepler
on_both() { kepler put --quiet --force --durability all password && grep -q n2 <(kepler locate password); }
eventually on_both
kepler cp films/a copies/a &
kepler cp films/b copies/b
wait $!
[ "$(find kepler-data/n2/chunks -type f -size +3M | wc -l)" -ge 12 ]
ok 'the chunks that wait for memory are copied too'
