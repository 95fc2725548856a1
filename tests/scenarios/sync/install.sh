#!/usr/bin/env bash
# --install and --uninstall. A script stands in for systemctl.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand systemd-analyze
member_cluster 1
mkdir bin 'my files'
cat >bin/systemctl <<'END'
#!/bin/sh
echo "$*" >>calls
[ ! -e broken ] || exit 1
[ "$2" = restart ] || exit 0
unit=${XDG_CONFIG_HOME:-$HOME/.config}/systemd/user/$3.service
env --chdir / --unset KEPLER_URL --unset KEPLER_TOKEN sh -c "exec $(sed -n 's/^ExecStart=//p' "$unit")" \
  >>"$(sed -n 's/^StandardOutput=append://p' "$unit")" 2>&1 &
echo $! >unit.pid
END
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
touch 'my files/a.log' 'my files/b'
# The first pass does not wait for a file that is still being written.
exec 5>'my files/open'
echo half >&5
DISPLAY='' WAYLAND_DISPLAY='' USER=no-such-user kepler sync --two-way 'my files' --install 2>said 5>&-
exec 5>&-
grep -q enable-linger said
kepler stat shared/b
refuses a.log kepler stat shared/a.log
says 'my files' 'last contact: '
kill "$(cat unit.pid)"
eventually says 'my files' 'installed, but not running'
refuses 'not running' kepler sync --status 'my files'
ok '--install waits for the first pass, and --status fails once that sync has exited'

install >installed.json
kepler sync --status 'my files'
unit=$(jq -r .installed installed.json)
grep -q 'sent b' "$(jq -r .log installed.json)"
systemd-analyze verify "$unit"
if grep "$KEPLER_TOKEN" "$unit"; then fail 'the unit has the token'; fi
kill "$(cat unit.pid)"
kepler sync --uninstall 'my files'
[ ! -e "$unit" ]
refuses 'no sync is installed' kepler sync --uninstall 'my files'
ok 'the unit runs the same sync with the saved login'
