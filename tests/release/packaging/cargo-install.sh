#!/usr/bin/env bash
# `cargo install --git` gives programs that name their commit, with the web UI inside, and that store files.
. "$(dirname "$0")/../../harness/shell/base.sh"
demand npm curl ip

snapshot "$work/source"
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$root/target}
PROFILE=${PROFILE:-quick} "$work/source/packaging/release" programs
"$root/tests/release/packaging/installed" "$work/source/dist/installed/bin"
