#!/usr/bin/env bash
# `cargo install --git` gives programs that name their commit, with the web UI inside, and that store files.
. "$(dirname "$0")/../lib.sh"
demand npm curl ip

snapshot "$work/source"
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$root/target}
PROFILE=${PROFILE:-quick} "$work/source/packaging/release" programs
"$root/tests/packaging/installed" "$work/source/dist/installed/bin"
