#!/usr/bin/env bash
# A provider cannot be set while a member runs 0.5.0, and its records do that release no harm. KEPLER_BEFORE_OIDC may name its node.
set -euo pipefail
# The test runner allows no network, so `FULL=1 tests/tools/install` fetches the crates of that release.
if [ -z "${KEPLER_BEFORE_OIDC:-}" ]; then
  checkout=$(git -C "$(dirname "$0")" rev-parse --show-toplevel)
  previous=$checkout/target/previous/bbb02205
  mkdir -p "$previous/source"
  git -C "$checkout" archive bbb02205 | tar -x -C "$previous/source"
  (cd "$previous/source" && cargo build --locked --bin kepler-node --target-dir "$previous/target")
  export KEPLER_BEFORE_OIDC=$previous/target/debug/kepler-node
fi
. "$(dirname "$0")/../../harness/shell/oidc.sh"
start_provider
mkdir old
ln -s "$KEPLER_BEFORE_OIDC" old/kepler-node
# old COMMAND...: the nodes that it starts are of that release.
old() { PATH=$work/old:$PATH "$@"; }

cluster 1
start 2
old start 3
eventually alive 3 kepler
eventually kepler health
new_member anna >anna.key
refuses 'member n3 runs an older version' set_provider
crash 3
refuses 'upgrade it first' set_provider
start 3
eventually set_provider
connect anna
back_up
ok 'a provider waits until every member is upgraded'

crash 3
old start 3
eventually on 3 sign_in anna
eventually signs_in anna
on 3 kepler user link anna --sign-out
refuses not-connected signs_in anna
ok 'a downgraded member takes passwords, and its sign-out ends the connection'

crash 1 2 3
old cluster 1
restore
sign_in anna >/dev/null
ok 'the release restores a backup that has a provider'
