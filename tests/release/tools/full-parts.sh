#!/usr/bin/env bash
# The step `full` of packaging/release: its parts, their records and its seeds. Stubs stand in for all that it calls.
. "$(dirname "$0")/../../harness/shell/base.sh"
unset SEED PARTS SHARD STRICT
mkdir "$work/bin" "$work/source"
cat >"$work/bin/make" <<'END'
#!/bin/sh
echo "make $* got FULL=$FULL STRICT=$STRICT T=$T SEED=$SEED PART=$PART"
[ "$KEPLER_BIN_DIR" = "$PWD/dist/installed/bin" ] || exit 3
[ "$PART" != "${FAILING:-}" ] || exit 2
END
chmod +x "$work/bin/make"
PATH=$work/bin:$PATH
log=$work/log

cd "$work/source"
install -D "$root/packaging/release" packaging/release
install -D "$root/tests/tools/run" tests/tools/run
printf '#!/bin/sh\necho "install $*"\n' | install /dev/stdin tests/tools/install
printf '[workspace.package]\nversion = "1.2.3"\n' >Cargo.toml
echo /dist >.gitignore
git init --quiet
git add .
commit() { git -c user.name=test -c user.email=test@example.org commit --quiet --allow-empty --message next; }
programs() { printf '#!/bin/sh\necho kepler 1.2.3+%.7s\n' "$(git rev-parse HEAD)" | install -D /dev/stdin dist/installed/bin/kepler; }
commit
programs
all=$(tests/tools/run parts)

# full CODE [VARIABLE=VALUE...]: runs the step, which must exit with that code.
full() {
  local status=0
  env "${@:2}" packaging/release full >"$log" 2>&1 || status=$?
  [ "$status" = "$1" ] || fail "full with '${*:2}' exited with $status: $(cat "$log")"
}
parts_run() { sed -n 's/^make everything got FULL=1 STRICT=1 T= SEED=[0-9]* PART=//p' "$log"; }
seeds_used() { sed -n 's/^make .* SEED=\([0-9]*\) .*/\1/p' "$log" | sort --unique; }

full 1 FAILING=soak T=word
[ "$(parts_run)" = "$all" ]
grep -q '^soak: exit code 2' "$log"
[ "$(grep -c ': exit code ' "$log")" = "$(wc -l <<<"$all")" ]
first=$(seeds_used)
grep -qF "SEED=$first make release STEPS=full" "$log"
ok 'all parts run whole, also after a failure, and each has its exit code'

grep -qx 'install conformance' "$log"
ok 'the conformance suites are installed, since no test may be skipped'

full 0
[ "$(parts_run)" = soak ]
[ "$(seeds_used)" = "$first" ]
full 0
[ -z "$(parts_run)" ]
[ "$(grep -c ': exit code 0' "$log")" = "$(wc -l <<<"$all")" ]
ok 'only a part that has failed is repeated, with the same seed'

full 0 SEED=$((first + 1)) PARTS='checks soak'
[ "$(parts_run | xargs)" = 'checks soak' ]
[ "$(seeds_used)" = $((first + 1)) ]
full 1 PARTS='checks misspelt'
[ -z "$(parts_run)" ]
ok 'PARTS selects parts, and another SEED runs them again'

touch change
full 0 PARTS=checks
[ "$(parts_run)" = checks ]
commit
programs
full 0 PARTS=checks
[ "$(seeds_used)" != "$first" ]
rm change
ok 'a changed checkout uses no record, and each commit has another seed'

for shard in 1/3 2/3 3/3; do
  full 0 SHARD=$shard
  parts_run
done >"$work/shares"
[ "$(sort "$work/shares")" = "$(sort <<<"$all")" ]
ok 'the shards have each part once, and a changed checkout has left no record'

commit
full 0 PARTS=checks
grep -q '^warning: testing kepler 1.2.3' "$log"
programs
full 0 PARTS=checks
[ "$(parts_run)" = checks ]
ok 'the programs of another commit leave no record'
