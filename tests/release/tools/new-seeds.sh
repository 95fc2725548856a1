#!/usr/bin/env bash
# Each release searches new seeds, and says how to repeat them. A stub stands in for make.
. "$(dirname "$0")/../../harness/shell/base.sh"
cd "$work"
cat >./make <<'END'
#!/bin/sh
echo "make got FULL=$FULL SEED=$SEED"
END
chmod +x make
PATH=$work:$PATH
unset SEED

# Prints the first seed that the tests get.
search() { "$root/packaging/release" full | tee log | sed -n 's/^make got FULL=1 SEED=//p'; }

first=$(search)
grep -F "SEED=$first make release STEPS=full" log
[ "$(search)" != "$first" ]
[ "$(SEED=$first search)" = "$first" ]
ok 'each run has another first seed, and SEED repeats one'
