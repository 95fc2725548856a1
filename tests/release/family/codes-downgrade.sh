#!/usr/bin/env bash
# Release 0.4.0 knows no second factor, and signs in no user who has one. KEPLER_BEFORE_SECOND_FACTOR may name its node.
set -euo pipefail
# The test runner allows no network, so `FULL=1 tests/tools/install` fetches the crates of that release.
if [ -z "${KEPLER_BEFORE_SECOND_FACTOR:-}" ]; then
  checkout=$(git -C "$(dirname "$0")" rev-parse --show-toplevel)
  previous=$checkout/target/previous/b94c1461
  mkdir -p "$previous/source"
  git -C "$checkout" archive b94c1461 | tar -x -C "$previous/source"
  (cd "$previous/source" && cargo build --locked --bin kepler-node --target-dir "$previous/target")
  export KEPLER_BEFORE_SECOND_FACTOR=$previous/target/debug/kepler-node
fi
. "$(dirname "$0")/../../harness/shell/second-factor.sh"
mkdir old
ln -s "$KEPLER_BEFORE_SECOND_FACTOR" old/kepler-node
# old COMMAND...: the nodes that it starts are of that release.
old() { PATH=$work/old:$PATH "$@"; }

cluster 1
start 2
old start 3
eventually alive 3 kepler
for user in anna ben; do new_member "$user" >"$user.key"; done
echo AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA >anna.seed
refuses member-too-old turn_on anna "$(code anna)"
crash 3
refuses member-too-old as anna api POST second-factor/seed
start 3
eventually as anna api POST second-factor/seed
earlier_link=$(welcome anna)
enrol anna
back_up
ok 'enrolment waits until every member is upgraded'

for number in 1 2 3; do eventually caught_up "$number"; done
START_PROBE=healthz old start 4
eventually grep 'its version is older' n4.log
refuses '"status":' on 4 sign_in anna
crash 4
ok 'the release cannot join'

crash 3
old start 3
eventually on 3 sign_in ben
refuses wrong-password on 3 sign_in anna
WELCOME=$earlier_link refuses 'welcome link is wrong' on 3 sign_in anna
link=$(welcome anna)
WELCOME=$link refuses 'welcome link is wrong' on 3 sign_in anna
WELCOME=$link sign_in anna "$(code anna)" | jq --raw-output .token >anna.key
refuses wrong-password on 3 sign_in anna
as anna api POST password '{"current": "correct horse", "new": "a new one"}'
PASSWORD='a new one' refuses wrong-password on 3 sign_in anna
ok 'a downgraded member accepts neither the password nor a welcome link'

crash 1 2 3
old cluster 1
restore
sign_in ben >/dev/null
refuses wrong-password sign_in anna
crash 1
start 1
refuses second-factor-lost sign_in anna
restore
sign_in anna "$(code anna)" >/dev/null
ok 'a password that the release has restored works only once its factor is restored too'
