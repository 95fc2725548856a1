#!/usr/bin/env bash
# The benchmark of many files still runs: nodes accept its generated rows, and the scrub agrees with its sums.
. "$(dirname "$0")/../../harness/shell/base.sh"
KEPLER_BIN_DIR=$built BENCH_DIR=$work BENCH_NAMES=200 BENCH_PARTS='use scrub restart catch_up' "$root/tests/benches/ageing.py"
ok 'the benchmark runs'
