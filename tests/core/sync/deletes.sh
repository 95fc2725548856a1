#!/usr/bin/env bash
# `sync --delete` deletes last, and spares what may be the only copy in the target.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
start_gateway
stored() { kepler ls -r "$1" | xargs; }

mkdir -p docs/a
echo 'the report' >docs/a/report
echo old | tee docs/{kept,also-kept} >docs/obsolete
proxied kepler sync docs kepler:anna/docs --quiet
proxied kepler sync kepler:anna/docs mirror --quiet
mv docs/a docs/z
rm docs/obsolete
echo '403 (PUT|POST) /v1/(files/.*report|pages)' >faults
proxied refuses 'a/report: not deleted' kepler sync docs kepler:anna/docs --delete
[ "$(stored anna/docs)" = 'anna/docs/a/ anna/docs/a/report anna/docs/also-kept anna/docs/kept anna/docs/z/' ]
kepler sync docs kepler:anna/docs --delete --quiet
echo '403 GET .*report' >faults
proxied refuses 'a/report: not deleted' kepler sync kepler:anna/docs mirror --delete
holds mirror/a/report 'the report'
[ ! -e mirror/obsolete ]
ok 'a renamed file keeps its old name while the new one cannot be copied, and other files go'

echo 'hold GET .*report' >faults
echo scratch >mirror/extra
proxied kepler sync kepler:anna/docs mirror --delete >held.log 2>&1 &
eventually test -e held
holds mirror/a/report 'the report'
echo 'saved meanwhile' >mirror/extra
: >faults
if wait $!; then fail 'the download deleted a save'; fi
grep -q 'extra: the local file was changed' held.log
rm mirror/extra
agree docs mirror
ok 'a download deletes after its writes, and not a file that was saved meanwhile'

rm -r docs/z docs/kept
echo file >docs/z
mkdir docs/kept
echo inner >docs/kept/inner
kepler sync docs kepler:anna/docs --delete --quiet
kepler sync kepler:anna/docs mirror --delete --quiet
agree docs mirror
ok "a file and a folder take each other's names"

mkdir -p mirror/locked mirror/busy
echo one | tee mirror/locked/file mirror/busy/file >mirror/unedited
chmod 555 mirror/locked
kepler sync mirror kepler:anna/docs --quiet
kepler rm --recursive --force anna/docs/{locked,busy} >/dev/null
kepler rm anna/docs/unedited >/dev/null
for name in locked busy; do echo file | kepler put --quiet - anna/docs/$name; done
echo mine >mirror/busy/file
for _ in 1 2; do
  XDG_STATE_HOME=$work/upgraded refuses 'busy/file: the local file has changes' kepler sync kepler:anna/docs mirror --delete
  grep -q 'busy: a local file that was not deleted is in its way' said
  [ "$(grep -c '^kepler: locked' said)" = 0 ]
done
holds mirror/locked file
[ ! -e mirror/unedited ]
ok 'without a journal, history tells an edit from a deleted file, and the error names what is in the way'

mkdir -p scans/a
for name in $(seq 6); do head -c 100K /dev/urandom >"scans/a/$name"; done
kepler sync scans kepler:anna/scans --quiet
admin kepler quota anna/scans 650KiB >/dev/null
for names in 'a b' 'b c' 'c a'; do
  mv "scans/${names% *}" "scans/${names#* }"
  kepler sync scans kepler:anna/scans --delete --quiet
done
kepler sync kepler:anna/scans fetched-scans --quiet
agree scans fetched-scans
ok 'small renamed files are moved in a full quota'

mkdir -p team/plans usb
echo one | tee team/{stays,plans/edited,plans/untouched} >team/chmod
kepler sync team kepler:anna/team --quiet
kepler sync kepler:anna/team laptop --quiet
echo theirs | tee laptop/plans/edited >laptop/never-synchronized
chmod 600 laptop/chmod
kepler sync laptop kepler:anna/team --quiet
rm -r team/plans team/chmod
for flag in --dry-run --quiet; do refuses 'add --force to delete it' kepler sync team kepler:anna/team --delete $flag; done
[ "$(stored anna/team)" = 'anna/team/plans/ anna/team/plans/edited anna/team/stays' ]
kepler sync team kepler:anna/team --delete --force --quiet
[ "$(stored anna/team)" = anna/team/stays ]
ok "an upload deletes no save from elsewhere, nor its folder"

mount -t tmpfs -o size=3m tmpfs usb
head -c 2M /dev/urandom >film
kepler put --quiet film anna/films/a
kepler sync kepler:anna/films usb --quiet
kepler mv anna/films/a anna/films/b >/dev/null
kepler sync kepler:anna/films usb --delete --quiet
[ "$(ls -A usb)" = b ]
cmp film usb/b
umount usb
ok 'a download deletes first if the disk is full'

mkdir papers
seq 40 | split --lines 1 --numeric-suffixes - papers/
kepler sync papers kepler:anna/papers --quiet
kepler sync kepler:anna/papers copy --quiet
truncate --size 0 papers/[012]?
echo edited >papers/39
kepler sync papers kepler:anna/papers --force --quiet
refuses 'empty 30 of 40 files' kepler sync kepler:anna/papers copy
holds copy/00 1
holds copy/39 edited
kepler sync kepler:anna/papers copy --force --quiet
agree papers copy
ok 'a download that would empty many files needs --force, and copies the rest'
