#!/usr/bin/env bash
# `make bench` measures the README's loads with only this repository, and fails if it has not measured.
# The library changes HOME, and the report names the version of Rust.
export RUSTUP_HOME=${RUSTUP_HOME:-$HOME/.rustup}
. "$(dirname "$0")/../../harness/shell/nodes.sh"
demand make python3
unset "${!BENCH_@}" MAKEFLAGS
export KEPLER_BIN_DIR=$built BENCH_DIR=$work/data BENCH_PAGE=$work/page.md
export BENCH_SYSTEMS=kepler BENCH_ROUNDS=1 BENCH_LOADS='large small client sync folder' BENCH_LARGE_MIB=1 BENCH_SETS=4K:20
export BENCH_SYNC_FILES=5 BENCH_FOLDER_FILES=5 BENCH_PHOTOS=2 BENCH_TWO_WAY_FILES=5
bench() { make --silent -C "$root" bench T=rivals; }

mkdir broken
printf '%s\n' '#!/bin/sh' 'echo broken' >broken/kepler-node
chmod +x broken/kepler-node
KEPLER_BIN_DIR=$work/broken refuses 'the cluster did not start' bench
BENCH_EARLIER=$work/absent refuses 'does not exist' bench
BENCH_ROUNDS=0 refuses 'positive number' bench
[ ! -e page.md ] || fail 'a report was written without figures'

BENCH_SYSTEMS='kepler kepler-s3' bench
for row in 'put 1 MiB' 'get 1 MiB, warm' 'put 4 KiB' 'get 4 KiB'; do
  grep -Eq "^\| $row \|[^|]*\|( [0-9]+( MB)?/s,[^|]*\|){2}$" page.md || fail "the report has no rates for $row"
done
for row in sync rename 'rm -r'; do
  grep -Eq "^\| $row 5 files \|.* KB \|" page.md || fail "the report has no figures for $row"
done
for row in 'get 1 MiB' 'download 2 photos' 'upload 5 files, two-way'; do
  grep -Eq "^\| client: $row \|.* MiB \|" page.md || fail "the report has no figures for the client's $row"
done
rmdir data || fail 'the run left files behind'
ok 'both APIs are measured'

features() { BENCH_SCALE=${BENCH_SCALE:-0.02} make --silent -C "$root" bench T=features; }
BENCH_SCALE=0 refuses 'positive number' features
BENCH_SYSTEMS=absent refuses 'the peers are' features
BENCH_ROWS='no such row' refuses 'nothing was measured' features
KEPLER_BIN_DIR=$work/broken BENCH_ROWS=HEAD refuses 'the cluster did not start' features

# The other rows need programs that may be missing. They run too if those are there.
features
for row in 'S3: HEAD' 'S3: a walk' 'history: restore' 'trash: list' 'trash: undelete' 'trash: empty' 'refill a lost disk' \
  'backup to a disk: first' 'backup to a disk: unchanged' 'a small save in a series: during one' \
  'a small save now and then: during one'; do
  grep -Eq "^\| ${row}[^|]*\| - \| [0-9][0-9,.]* \|" page.md || fail "the report has no figure for $row"
done
rmdir data || fail 'the run left files behind'
ok 'the features are measured'
