#!/usr/bin/env bash
# Tests the verbs of the Makefile that build and run: `make` lists all, `make run` is `make build` and then a cluster, and `make
# build` leaves two programs that work. What cargo would build by the release profile it copies from the profile that the
# tests have built already: the recipe is what is tested here.
set -euo pipefail
cd "$(dirname "$0")/../../.."
# Cargo sets it for the tests that it runs, and the Makefile would obey.
unset CARGO

declare -i passed=0
fail() { echo "tests/release/tools/verbs.sh: $*" >&2; echo "test result: FAILED. $passed passed; 1 failed; 0 ignored"; exit 1; }
ok() { echo "ok: $*"; passed+=1; }

listed=$(make --no-print-directory | cut -d ' ' -f 1 | sort)
declared=$(sed -n 's/^\.PHONY: //p' Makefile | tr ' ' '\n' | sort)
[ "$listed" = "$declared" ] || fail "make lists $listed, and there are $declared"
ok "make lists every verb"

run=$(make --no-print-directory --dry-run run)
quick=$(make --no-print-directory --dry-run build PROFILE=quick)
build=$(make --no-print-directory --dry-run build)
[ "$run" = "$quick"$'\n'"dist/kepler dev --nodes 3" ] || fail "make run does: $run"
grep -qx 'cargo build --profile release --locked --bins' <<<"$build" || fail "make build does: $build"
ok "make run is a quick build and kepler dev"

test=$(make --no-print-directory --dry-run test)
[ "$test" = $'tests/tools/install runner\ntests/tools/run test' ] || fail "make test does: $test"
ok "make test installs only the runner"

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cat >"$folder/cargo" <<'CARGO'
#!/bin/sh
[ "$*" = "build --profile release --locked --bins" ] || { echo "cargo was asked for: $*" >&2; exit 1; }
# They are there: cargo built them for the tests.
CARGO
chmod +x "$folder/cargo"
# With MAKE=true the web UI is not built: the node would be compiled again for it.
make --no-print-directory build MAKE=true CARGO="$folder/cargo" BUILT=target/debug DIST="$folder/dist" >&2 || fail "make build ended with $?"
version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' Cargo.toml)
[ "$("$folder/dist/kepler-node" --version)" = "kepler-node $version+dev" ] || fail "kepler-node is not $version"
told=$("$folder/dist/kepler" version --url http://127.0.0.1:9)
[[ $told == "kepler $version+dev,"* ]] || fail "kepler version says: $told"
ok "make build leaves kepler-node and kepler, which answer $version"

echo "test result: ok. $passed passed; 0 failed; 0 ignored"
