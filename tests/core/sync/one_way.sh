#!/usr/bin/env bash
# By default, `sync` and `put` in a script destroy no last copy, miss no edit and upload nothing that is ignored.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
files() { kepler ls -r "$1" | grep -cv '/$'; }
is_stored() { [ "$(kepler cat "$1")" = "$2" ]; }
# edit_in_place FILE TEXT: keeps the modification time.
edit_in_place() { touch -r "$1" mtime && echo "$2" >"$1" && touch -r mtime "$1"; }

mkdir photos dead
seq 30 | split --lines 1 - photos/x
kepler sync photos kepler:anna/photos --delete --quiet
kepler sync kepler:anna/photos copy --delete --quiet
touch dead/.DS_Store
refuses 'has no files' kepler sync dead kepler:anna/photos --delete --max-delete 100 --exclude .DS_Store
refuses 'has no files' kepler sync dead kepler:anna/photos --delete --dry-run
kepler mkdir anna/empty >/dev/null
refuses 'has no files' kepler --json sync kepler:anna/empty copy --delete
rm photos/xa[a-t]
echo new >photos/new
refuses '20 of 30 files' kepler sync photos kepler:anna/photos --delete
[ "$(files anna/photos)" = 31 ]
kepler sync photos kepler:anna/photos --delete --max-delete 20 --quiet
refuses '--force or --max-delete 20' kepler sync kepler:anna/photos copy --delete
ls copy/xaa copy/new >/dev/null
kepler sync kepler:anna/photos copy --delete --force --quiet
agree photos copy
ok 'an empty source and a mass deletion need a flag, and the rest is copied'

mkdir work
echo one | tee work/{edited,untouched,chmod,link,folder} >work/vault
kepler sync work kepler:anna/work --quiet
kepler sync kepler:anna/work laptop --quiet
echo mine | tee laptop/{link,folder} >laptop/edited
chmod 600 laptop/chmod
rm work/{link,folder}
echo second | tee work/{edited,chmod} >work/untouched
ln -s edited work/link
mkdir work/folder
# No history is left that could vouch for the laptop's files.
admin kepler rm --purge -r anna/work --force >/dev/null
kepler sync work kepler:anna/work --quiet
refuses 'edited: the local file has changes' kepler sync kepler:anna/work laptop --dry-run
for _ in 1 2; do refuses 'add --force' kepler sync kepler:anna/work laptop; done
[ "$(cat laptop/{edited,link,folder,untouched,chmod} | xargs)" = 'mine mine mine second second' ]
kepler sync kepler:anna/work laptop --force --quiet
agree work laptop
echo third >work/untouched
kepler sync work kepler:anna/work --quiet
XDG_STATE_HOME=$work/other kepler sync kepler:anna/work laptop --quiet
agree work laptop
ok 'a download replaces what the journal or history knows, and no local edit'

edit_in_place work/vault two
kepler sync work kepler:anna/work --quiet
kepler sync kepler:anna/work laptop --quiet
holds laptop/vault two
edit_in_place work/vault six
XDG_STATE_HOME=$work/first kepler sync work kepler:anna/work --quiet
is_stored anna/work/vault six
ok 'an edit that keeps its size and time is sent and fetched, also without a journal'

echo older >work/edited
touch -d yesterday work/edited
kepler sync work kepler:anna/work --quiet
echo theirs | kepler put --quiet - anna/work/edited
refuses 'the store has a newer file' kepler sync work kepler:anna/work
kepler sync work kepler:anna/work --update --quiet
is_stored anna/work/edited theirs
kepler sync work kepler:anna/work --force --quiet
is_stored anna/work/edited older
sleep 0.1
echo oldest >work/edited
touch -d 'last year' work/edited
XDG_STATE_HOME=$work/upgraded kepler sync work kepler:anna/work --quiet
is_stored anna/work/edited oldest
ok "an older file replaces the folder's own upload, and not another machine's"

mkdir home
echo text >home/file
for _ in 1 2; do XDG_STATE_HOME=$work/home/state kepler sync home kepler:anna/home --quiet; done
refuses sync-journals kepler ls anna/home/state/kepler/sync-journals/
ok 'a sync leaves its journal out'

mkdir -p tree/app tree/$'Entwu\xcc\x88rfe'
echo '*.env' >tree/app/.keplerignore
echo secret | tee tree/app/{a,b}.env tree/$'Entwu\xcc\x88rfe/novel' >tree/c.env
kepler sync tree kepler:anna/some --exclude $'Entw\xc3\xbcrfe/' 2>&1 | grep 'left out 2 paths' >/dev/null
kepler --json put -r tree anna/put-some 2>&1 | grep '"paths":2' >/dev/null
kepler sync tree kepler:anna/all --no-keplerignore --quiet
kepler put -r tree anna/put-all --no-keplerignore --quiet
[ "$(files anna/some) $(files anna/put-some) $(files anna/all) $(files anna/put-all)" = '2 3 5 5' ]
[ -n "$(kepler find anna/all --name $'Entw\xc3\xbc*')" ]
rm tree/app/a.env tree/c.env
kepler sync tree kepler:anna/all --delete --quiet
[ "$(files anna/all)" = 4 ]
kepler sync kepler:anna/all tree --quiet
holds tree/app/a.env secret
kepler sync kepler:anna/some tree --delete --force --quiet
holds tree/app/b.env secret
cp -r tree exact
kepler sync kepler:anna/some exact --delete --force --no-keplerignore --quiet
[ ! -e exact/app/b.env ]
rm tree/c.env
ok 'what a .keplerignore lists is neither sent nor deleted, and patterns match both forms of an accent'

printf '*.env\nPriv\xe9\n' >tree/app/.keplerignore
refuses 'save it as UTF-8' kepler sync tree kepler:anna/bad/one-way
refuses 'save it as UTF-8' kepler put -r tree anna/bad/put
refuses 'save it as UTF-8' kepler sync --two-way tree kepler:anna/bad/two-way
refuses 'save it as UTF-8' kepler sync tree kepler:anna/bad/flag --exclude-from tree/app/.keplerignore
mkdir linked
echo '*.env' | tee linked/secret.env >linked/.gitignore
ln -s .gitignore linked/.keplerignore
refuses 'symbolic link' kepler sync linked kepler:anna/bad/linked
refuses 'not deleted' kepler sync kepler:anna/home linked --delete --force
[ -e linked/secret.env ]
[ -z "$(kepler find anna/bad --name '*.env')" ]
ok 'a rule file that cannot be used stops its folder'

for _ in 1 2; do true | kepler put --quiet - anna/dump; done
kepler put --quiet <(echo good) anna/dump
true | refuses --allow-empty kepler put - anna/dump --force
refuses --allow-empty kepler put <(true) anna/dump
is_stored anna/dump good
true | kepler put --quiet - anna/dump --allow-empty
is_stored anna/dump ''
ok 'an empty pipe replaces no content'

[ -n "$(TZ=EAST-12 kepler find anna --name dump --newer "$(TZ=EAST-12 date --date '1 hour ago' '+%F %R')")" ]
ok 'find takes a date for local time'

names_in() { find "$1" -mindepth 1 -printf '%f\n' | LC_ALL=C sort | xargs; }

mkdir notes
echo one | tee notes/{edited,untouched} >notes/kept
kepler sync notes kepler:anna/notes --quiet
kepler snapshot create anna/notes early >/dev/null
echo later | tee notes/later >notes/later-edited
kepler sync notes kepler:anna/notes --quiet
kepler sync kepler:anna/notes desk --quiet
cp -a desk no-journal
echo mine | tee desk/{later-edited,new} >desk/.DS_Store
refuses 'later-edited: the local file has changes' kepler sync kepler:anna/notes desk --delete --at early
[ "$(names_in desk)" = 'edited kept later-edited untouched' ]
echo mine >desk/edited
kepler rm anna/notes/{edited,untouched,later-edited} >/dev/null
refuses 'edited: the local file has changes' kepler sync kepler:anna/notes desk --delete --dry-run
refuses 'add --force' kepler sync kepler:anna/notes desk --delete
[ "$(names_in desk)" = 'edited kept later later-edited' ]
kepler sync kepler:anna/notes desk --delete --force --quiet
kepler sync kepler:anna/notes no-journal --delete --quiet
[ "$(names_in desk)" = 'kept later' ]
agree desk no-journal
ok 'a download deletes extra files, but no edit of a file that it has fetched'

mkdir pc
echo one >pc/plan
kepler sync pc kepler:anna/team --quiet
kepler sync kepler:anna/team mac --quiet
echo theirs >mac/plan
kepler sync mac kepler:anna/team --quiet
echo mine | tee pc/plan >pc/other
touch -d tomorrow pc/plan
for flag in --dry-run --update --quiet; do refuses 'since the last sync' kepler sync pc kepler:anna/team $flag; done
is_stored anna/team/plan theirs
is_stored anna/team/other mine
kepler sync pc kepler:anna/team --force --quiet
kepler sync kepler:anna/team mac --quiet
chmod 600 mac/plan
kepler sync mac kepler:anna/team --quiet
echo again >pc/plan
touch -d '2 days' pc/plan
kepler sync pc kepler:anna/team --quiet
kepler restore anna/team/plan >/dev/null
touch -d '3 days' pc/plan
refuses 'since the last sync' kepler sync pc kepler:anna/team
is_stored anna/team/plan mine
ok "a newer file replaces neither another machine's save nor a restore, and a new mode is no conflict"

start_gateway
mkdir nightly
echo one >nightly/log
proxied kepler sync nightly kepler:anna/nightly --quiet
# start_held_upload TEXT: starts a sync of that text, and waits until the proxy holds its write.
start_held_upload() {
  rm -f held
  echo 'hold (PUT|POST) /v1/(files|pages)' >faults
  echo "$1" >nightly/log
  KEPLER_URL=http://127.0.0.1:3100,http://127.0.0.1:3100 "$built/kepler" sync nightly kepler:anna/nightly >held.log 2>&1 &
  eventually test -e held
}
start_held_upload killed
kill -KILL $!
wait $! 2>/dev/null || true
: >faults
eventually is_stored anna/nightly/log killed
echo 'next night' >nightly/log
kepler sync nightly kepler:anna/nightly --quiet
start_held_upload slow
echo theirs | kepler put --quiet - anna/nightly/log
: >faults
if wait $!; then fail 'the upload replaced a save'; fi
grep -q 'since the last sync' held.log
is_stored anna/nightly/log theirs
ok "a killed sync's own write is no conflict, and a save during the upload is one"

mkdir papers
seq 40 | split --lines 1 --numeric-suffixes - papers/
kepler sync papers kepler:anna/papers --quiet
truncate --size 0 papers/[012]?
echo edited >papers/39
for flag in --dry-run --delete --quiet; do refuses 'empty 30 of 40 files' kepler sync papers kepler:anna/papers $flag; done
is_stored anna/papers/00 1
is_stored anna/papers/39 edited
kepler sync kepler:anna/papers papers --force --quiet
truncate --size 0 papers/0?
rm papers/1? papers/20
refuses 'delete 11 and empty 10 of 40 files' kepler sync papers kepler:anna/papers --delete
[ "$(files anna/papers)" = 40 ]
kepler sync papers kepler:anna/papers --quiet
is_stored anna/papers/00 ''
truncate --size 0 papers/{1,2,3}{0..9}
kepler sync papers kepler:anna/papers --force --quiet
is_stored anna/papers/39 ''
ok 'emptying many files needs --force, and the rest is copied'

mkdir films
head -c 9M /dev/urandom >films/m
admin kepler quota anna/films 12MiB >/dev/null
kepler sync films kepler:anna/films --quiet
old=m
# The new name is listed after the old one, or before it.
for new in z a y.mp4; do
  mv films/$old films/$new
  transfers_under 1000000 kepler sync films kepler:anna/films --delete --quiet
  [ "$(kepler ls anna/films)" = anna/films/$new ]
  old=$new
done
kepler cat anna/films/y.mp4 | cmp - films/y.mp4
kepler log anna/films/y.mp4 | grep -q films/m
api /v1/files/anna/films/y.mp4 --head | grep -qi 'content-type: video/mp4'
mv films/y.mp4 films/x
refuses 'exceed --max-delete 0' kepler sync films kepler:anna/films --delete --max-delete 0
echo '403 POST /v1/move' >faults
proxied refuses 'x: cannot move anna/films/y.mp4' kepler sync films kepler:anna/films --delete
[ "$(kepler ls anna/films)" = anna/films/y.mp4 ]
head -c 4M /dev/urandom >films/extra
refuses quota kepler sync films kepler:anna/films --delete
[ "$(kepler ls anna/films)" = anna/films/x ]
ok 'a renamed large file is moved in a full quota, and keeps its old name if that fails'

mkdir clips
head -c 9M /dev/urandom >clips/one
kepler sync clips kepler:anna/clips --quiet
cp clips/one clips/two
mv clips/one clips/three
transfers_under 1000000 kepler sync clips kepler:anna/clips --delete --quiet
[ "$(files anna/clips)" = 2 ]
cp clips/two clips/four
echo '403 POST /v1/compose' >faults
proxied kepler sync clips kepler:anna/clips 2>&1 | grep 'four: cannot copy' >/dev/null
kepler cat anna/clips/four | cmp - clips/four
ok 'a second new name is copied, and a copy that fails is reported and uploaded'

mkdir ransomed
for number in $(seq 20); do echo "$number" >"ransomed/$number"; done
kepler sync ransomed kepler:anna/ransomed --quiet
kepler sync kepler:anna/ransomed second-copy --quiet
for file in ransomed/*; do mv "$file" "$file.locked"; done
for _ in 1 2; do refuses 'delete 20 of 20 files' kepler sync ransomed kepler:anna/ransomed --delete --quiet; done
kepler sync ransomed kepler:anna/ransomed --delete --force --quiet
for _ in 1 2; do refuses 'delete 20 of 20 files' kepler sync kepler:anna/ransomed second-copy --delete --quiet; done
for number in $(seq 21); do echo "$number" >"ransomed/new-$number"; done
kepler sync ransomed kepler:anna/ransomed --quiet
rm ransomed/*.locked
kepler sync ransomed kepler:anna/ransomed --delete --quiet
ok 'a refusal of --delete holds after the new files were copied, and ends with a sync that may delete'
