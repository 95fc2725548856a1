#!/usr/bin/env bash
# Saves and deletes that meet the move of their folder.
. "$(dirname "$0")/lib.sh"
member_cluster 1
start_gateway
names() { find "$1" -mindepth 1 -name .kepler -prune -o -printf '%P\n' | LC_ALL=C sort | xargs; }
# has FOLDER NAMES
has() { [ "$(names "$1")" = "$2" ] || { echo "$1 has $(names "$1")" >&2 && false; }; }

mkdir -p a/draft && seq 5 | split --lines 1 --suffix-length 1 - a/draft/
once a b
mv a/draft a/old
kepler rm shared/draft/d
echo 'hold POST /v1/folders/move' >faults
proxied once a &
eventually rm held
kepler rm shared/draft/e
: >faults
wait $!
once b
has a 'old old/a old/b old/c'
agree a b
ok 'a delete that reaches the store before the rename of its folder stays deleted'
