#!/usr/bin/env bash
# The version names the commit that was built, and the workspace can be packed into crates.
. "$(dirname "$0")/../../harness/shell/base.sh"
demand cargo

snapshot "$work/source"
cd "$work/source"
export CARGO_TARGET_DIR=$work/target
release=$(cargo pkgid --offline --package kepler-build-info | sed 's/.*[#@]//')

# version FLAG...: compiles the crate that holds the version, and prints the version.
version() {
  cargo build --quiet --offline --package kepler-build-info --message-format json "$@" | tee "$work/messages" |
    sed -n 's/.*\["KEPLER_VERSION","\([^"]*\)"\].*/\1/p'
}
stamp() { echo "$release+$(git rev-parse HEAD | cut -c -7)"; }

for _ in first second; do
  commit .
  [ "$(version --release)" = "$(stamp)" ] || fail "an optimised build of $(stamp) says $(version --release)"
  [ "$(version)" = "$release+dev" ] || fail "a debug build says $(version)"
done
! grep -q '"fresh":false' "$work/messages" || fail "a commit recompiled a debug build"
ok "an optimised build names its commit; a commit does not recompile a debug build"

cargo package --quiet --offline --workspace --exclude kepler-tests --exclude kepler-testkit --exclude kepler-sim \
  --exclude kepler-skip --no-verify
expected=$(stamp)
tar --extract --file "$CARGO_TARGET_DIR/package/kepler-build-info-$release.crate" --directory "$work"
cd "$work/kepler-build-info-$release"
[ "$(version --release)" = "$expected" ] || fail "a packed crate of $expected says $(version --release)"
ok "cargo package packs the workspace, and a crate keeps its commit"
