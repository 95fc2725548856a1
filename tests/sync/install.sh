#!/usr/bin/env bash
# --install and --uninstall. A script stands in for systemctl.
. "$(dirname "$0")/lib.sh"
demand systemd-analyze
member_cluster 1
mkdir bin 'my files'
printf '#!/bin/sh\necho "$*" >>calls; test ! -e broken\n' >bin/systemctl
chmod +x bin/systemctl
PATH=$work/bin:$PATH
echo '*.log' >rules
install() { kepler sync --two-way 'my files' $store --install --exclude-from rules --bwlimit 1M --json; }

refuses 'kepler login' install
kepler login "$KEPLER_URL"
touch broken
refuses 'run it with --watch instead' install
if grep enable calls; then fail 'a unit that did not start was enabled'; fi
rm broken
unit=$(install | jq -r .installed)
systemd-analyze verify "$unit"
grep -q 'restart kepler-sync-' calls
if grep "$KEPLER_TOKEN" "$unit"; then fail 'the unit has the token'; fi
touch 'my files/a.log' 'my files/b'
env --chdir / --unset KEPLER_URL --unset KEPLER_TOKEN sh -c "exec $(sed -n 's/^ExecStart=//p' "$unit")" &
eventually kepler stat shared/b
refuses a.log kepler stat shared/a.log
kill $!
kepler sync --uninstall 'my files'
[ ! -e "$unit" ]
refuses 'no sync is installed' kepler sync --uninstall 'my files'
ok 'the unit runs the same sync with the saved login'
