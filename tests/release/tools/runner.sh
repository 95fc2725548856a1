#!/usr/bin/env bash
# Tests tests/tools/run and tests/tools/wrap, with the real cargo-nextest, on a workspace of a few tests.
set -euo pipefail
root=$(cd "$(dirname "$0")/../../.." && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
unset CARGO_TARGET_DIR FULL PART REPEAT SHARD STRICT T VERBOSE

mkdir -p tests/tools .config
cp --no-dereference "$root"/tests/tools/{clippy,run,rustc,rustdoc,wrap} tests/tools/
cp "$root/tests/kit/skip/src/lib.rs" skip.rs
cat >Cargo.toml <<'END'
package = { name = "kepler-tests", edition = "2024" }
features.cluster = []
workspace.members = ["client", "sim"]
[lib]
name = "skip"
path = "skip.rs"
doctest = false
END
mkdir -p client/src sim/src
printf '%s\n' 'package = { name = "kepler-client", edition = "2024" }' '[lib]' 'doctest = false' >client/Cargo.toml
echo 'package = { name = "kepler-sim", edition = "2024" }' >sim/Cargo.toml
touch client/src/lib.rs sim/src/lib.rs
cat >.config/nextest.toml <<'END'
experimental = ["wrapper-scripts"]
scripts.wrapper.plain.command = { command-line = "tests/tools/wrap plain", relative-to = "workspace-root" }
[profile.default]
fail-fast = false
junit.path = "junit.xml"
scripts = [{ filter = "all()", run-wrapper = "plain" }]
END
cat >tests/simulations.rs <<'END'
#[test] fn passes() { skip::needs_programs!("sh"); }
#[test] fn fails() { panic!("on purpose"); }
#[test] fn skips() { skip::needs_programs!("no-such-program"); panic!("it went on"); }
END
cargo generate-lockfile --quiet --offline

fail() { sed 's/^/| /' output && echo "tests/release/tools/runner.sh: $*" && exit 1; }
says() { grep -qF -- "$1" output || fail "the output lacks '$1'"; }
never_says() { ! grep -qF -- "$1" output || fail "the output has '$1'"; }

# exits CODE COMMAND...
exits() {
  local status=0
  env "${@:2}" >output 2>&1 || status=$?
  [ "$status" = "$1" ] || fail "${*:2} exited with $status"
}

exits 0 T=passes,skips tests/tools/run sim
says 'SKIP kepler-tests::simulations skips: needs no-such-program'
says 'sudo tests/tools/install system'
says '1 passed, 0 failed, 1 skipped'
never_says FAIL
never_says '2 passed'

exits 1 T=skips STRICT=1 tests/tools/run sim
says '0 passed, 1 failed, 0 skipped'
# A script reports a skip without knowing of STRICT.
exits 1 STRICT=1 RUN_DIR="$work" tests/tools/wrap plain sh -c "echo pebble >\$SKIP_FILE"
says 'needs pebble'

exits 1 T= tests/tools/run sim
says 'on purpose'
says '1 passed, 1 failed, 1 skipped'

exits 1 T=misspelt tests/tools/run sim
says 'no test has misspelt in its name'

exits 0 --unset SKIP_FILE cargo test --features cluster --test simulations skips
says 'SKIP skips: needs no-such-program'

# The tests above are not formatted.
exits 1 T=checks::format tests/tools/run
never_says '== compile'

# The parts. With `true` in place of each linter, all phases can run.
rm tests/simulations.rs
cat >tests/scripts.rs <<'END'
mod scenarios { mod browser { #[test] fn page() {} } }
mod release { #[test] #[ignore = "release"] fn tool() {} }
END
echo '#[test] fn quick() { skip::needs_programs!("cargo"); }' >tests/core.rs
echo '#[test] fn with_env() { skip::needs_programs!("env"); } #[test] fn very_costly() {}' >tests/scenarios.rs
echo '#[test] fn with_nothing() {} mod scenarios { #[test] fn of_a_crate() {} }' >tests/unit.rs
mkdir benches bin tests/scenarios tests/vectors
printf '%s\n' '# with_env' costly >tests/scenarios/costly.txt
touch benches/endtoend.rs tests/vectors/ring.py
for program in tests/tools/lint bin/make bin/npm; do
  printf '#!/bin/sh\n' >$program
  chmod +x $program
done
PATH=$work/bin:$PATH
cargo fmt --all

# runs PART NAME...: the part passes, and has exactly these tests and checks.
runs() {
  exits 0 tests/tools/run "$1"
  local names
  names=$(awk '{ print $NF }' target/test-run/cpu-seconds.txt | sort)
  [ "$names" = "$(printf '%s\n' "${@:2}" | sort)" ] || fail "the part $1 has ${names//$'\n'/ }"
}

test=(quick with_nothing doc_examples)
lint=(format ruff shellcheck ring_vectors frontend eslint clippy)
runs test "${test[@]}"
never_says 'web UI'
[ "$(grep -c '^running 0 tests' output)" = 1 ] || fail 'rustdoc is not run for exactly the crate without doctest = false'
runs lint "${lint[@]}"
long=(with_env scenarios::of_a_crate)
runs browser scenarios::browser::page
runs long "${long[@]}" very_costly
runs rest "${lint[@]}" scenarios::browser::page "${long[@]}"
says '10 passed, 0 failed, 0 skipped'
never_says Compiling
runs everything "${test[@]}" "${lint[@]}" scenarios::browser::page "${long[@]}" very_costly
runs release doc_links library release::tool
runs cluster quick with_env very_costly

exits 0 T=with_env tests/tools/run test
says '1 passed, 0 failed, 0 skipped'

echo '#[test] fn misplaced() { skip::needs_programs!("env"); }' >>tests/core.rs
exits 1 tests/tools/run test
says "this test needs env, which 'make test' must not need"
exits 1 ALLOWED_DEMANDS=sh RUN_DIR="$work" tests/tools/wrap plain bash -c ". '$root/tests/harness/shell/base.sh' && demand_root disks"
says 'this test needs root, which'

printf '%s\n' '//! ```' '//! panic!("in an example");' '//! ```' >sim/src/lib.rs
exits 1 T=checks::doc_examples tests/tools/run test
says 'in an example'

# A lint does not stop the tests, and fails the check although nothing is compiled for that.
echo '#[test] fn untidy() { assert!(std::env::args().collect::<String>().len() != 0); }' >>tests/unit.rs
exits 0 T=untidy tests/tools/run test
exits 1 T=checks::clippy tests/tools/run lint
says 'clippy::len_zero'
never_says Compiling
