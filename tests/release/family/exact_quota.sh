#!/usr/bin/env bash
# Hundreds of writes in flight fill a quota to its last byte.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
cluster 3
mkdir files
head -c 1000000 /dev/urandom | split --bytes 1000 - files/
kepler quota synced 1000000B
kepler quota copied 1000000B
kepler sync --quiet files kepler:synced
kepler cp --recursive synced/ copied/
refuses quota kepler put password copied/more
ok 'a copy that just fits is complete'
