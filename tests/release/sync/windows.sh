#!/usr/bin/env bash
# Packs kepler.exe, and runs it under Wine against a Linux node. The tests of `make client` only pass `cargo check`.
#
# WINDOWS_BUILT names a folder with a kepler.exe that is compiled already.
if [ -z "${WINDOWS_BUILT:-}" ]; then
  . "$(dirname "$0")/../../harness/shell/base.sh"
  demand x86_64-w64-mingw32-gcc nasm
  target=x86_64-pc-windows-gnu
  [ -d "$(rustc --print target-libdir --target $target)" ] || skip "the Rust target $target"
  cargo build --locked --profile quick --package kepler --target $target
  cargo check --locked --profile quick --target $target --package=kepler --test=commands
  cargo check --locked --profile quick --target $target --package=kepler-{sync,requests,terminal} --tests
  WINDOWS_BUILT=$root/target/$target/quick "$0"
  exit
fi
caller_home=$HOME
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand wine x86_64-w64-mingw32-gcc unzip
export WINEPREFIX=$work/wine WINEDEBUG=-all WINEDLLOVERRIDES='mscoree,mshtml=' LC_ALL=C.UTF-8
HOME=$caller_home "$root/packaging/build" --fast "$WINDOWS_BUILT" dist
unzip -qj dist/keplerfs-*-windows-amd64.zip '*/kepler.exe'
x86_64-w64-mingw32-gcc -shared -o bcryptprimitives.dll "$root/tests/release/sync/prng.c"
mkdir wine && wineserver --persistent && wineboot --init >wine.log 2>&1
windows() { env --unset XDG_CONFIG_HOME --unset XDG_STATE_HOME wine "$work/kepler.exe" "$@"; }
member_cluster 1

mkdir -p a/aux a/empty jail/in
for name in plain '..\..\out' 'C:x' CON nul.txt 'dot.' 'blank ' 'Büro <?*|> "文"' aux/inner; do echo "$name" >"a/$name"; done
head -c 2500000 /dev/urandom >a/film
chmod 750 a/plain
once a
windows get --quiet --recursive shared 'jail\in\get'
windows get --quiet 'shared/..\..\out' jail/in/one/
windows sync --quiet $store jail/in/sync
[ "$(echo jail/* jail/in/*)" = 'jail/in jail/in/get jail/in/one jail/in/sync' ]
agree jail/in/get jail/in/sync
windows sync --json $store jail/in/sync | jq -se '.[-1].done == 0'
windows put --quiet --recursive jail/in/get anna/copy
kepler get --quiet --recursive anna/copy copy && mkdir copy/empty
agree a copy
echo edited >jail/in/sync/plain
windows sync --quiet --delete jail/in/sync $store
kepler sync --quiet $store back
diff <(modes a) <(modes back)
holds back/plain edited
ok 'no name leaves its folder, and a round trip keeps names, bytes and modes'

diff <(windows ls --json shared) <(kepler ls --json shared)
code=0 && windows cat shared/absent || code=$?
[ $code = 3 ]
refuses 'only on Linux' windows init
touch one.jpg TWO.JPG
windows put --quiet '*.jpg' anna/photos/
kepler stat anna/photos/TWO.JPG >/dev/null
windows login "$KEPLER_URL"
ls wine/drive_c/users/*/AppData/Roaming/kepler/login.json
ok 'JSON, exit codes, wildcards and the login'

both() { once a && windows sync --two-way --quiet w $store && once a; }
ln -s plain a/link
both
echo windows >w/plain && echo more >>w/film && mv a/aux a/AUX && rm a/CON
both
cmp a/film w/film
holds a/plain windows
[ "$(stat -c %a a/plain) $(readlink a/link)" = '750 plain' ]
holds w/AU*/inner aux/inner
echo ours >a/plain && echo theirs >w/plain
both
holds a/plain\ \(conflict* theirs
ok 'two-way sync keeps modes, links and both sides of a conflict'

mkfifo input && exec 5<>input
x86_64-w64-mingw32-gcc -o hold.exe "$root/tests/release/sync/hold.c"
wine hold.exe w/plain <input >held &
eventually grep held held
echo newer >a/plain && once a
refuses 'plain: ' windows sync --two-way --quiet w $store
cat said
holds w/plain ours
echo >&5 && wait $!
both
holds w/plain newer
ok 'a file that is in use is reported, and not taken for deleted'

windows sync --two-way w $store --install >install.log 2>&1 </dev/null
echo down >a/down && once a
eventually holds w/down down
echo up >w/up
eventually kepler stat shared/up
refuses 'another kepler process' windows sync --two-way w $store
windows sync --status w
windows sync --uninstall w
ok 'an installed sync watches both sides'
