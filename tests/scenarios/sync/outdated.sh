#!/usr/bin/env bash
# Without a majority, a command that reads says that its answer may be outdated.
. "$(dirname "$0")/../../harness/shell/sync.sh"
cluster 3
echo old | kepler put --quiet --durability all - docs/a
echo old | kepler put --quiet --durability all - docs/b
# warnings COMMAND...: how often it warns. It must succeed.
warnings() { kepler "$@" >out 2>said && { grep --count 'may be outdated' said || true; }; }
is_confirmed() { [ "$(warnings "$@")" = 0 ]; }
warns_once() { [ "$(warnings "$@")" = 1 ]; }

eventually is_confirmed ls docs
eventually is_confirmed cat docs/a
crash 2
crash 3
eventually warns_once ls docs
eventually warns_once stat docs/a
eventually warns_once cat docs/a
holds out old
eventually warns_once get --recursive --quiet --force docs fetched
eventually warns_once sync kepler:docs copy
kepler ls docs --json 2>said | jq --exit-status . >/dev/null
jq --exit-status '.type == "outdated"' said >/dev/null
ok 'ls, stat, cat, get and sync warn once, on standard error'
