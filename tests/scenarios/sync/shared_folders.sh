#!/usr/bin/env bash
# A sync knows which folder is which, when shared folders are renamed.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
ben_key=$(new_member ben --write shared)
ben() { KEPLER_TOKEN=$ben_key "$@"; }
is_stored() { [ "$(kepler cat "$1")" = "$2" ]; }

mkdir -p part/sub
seq 4 | split --lines 1 --suffix-length 1 - part/
once part
store=kepler: once whole
store=kepler:shared/sub once inner
echo private >whole/shared/.DS_Store
echo from-whole >whole/shared/a
echo from-part >part/b
echo from-inner >inner/new
kepler rm shared/c
admin kepler mv shared household
kepler rm household/d
store=kepler: once whole
once part
store=kepler:household/sub once inner
store=kepler: once whole
once part
[ ! -e whole/shared ]
holds whole/household/.DS_Store private
rm whole/household/.DS_Store
agree whole/household part
[ "$(cat part/a part/b part/sub/new | xargs) $(cd part && echo *)" = 'from-whole from-part from-inner a b sub' ]
says part 'sync with kepler:household/'
ok 'after a rename, every sync follows with its saves, by the old name and by the new one'

follow part
store=kepler: follow whole
eventually says part 'up to date'
eventually says whole 'up to date'
admin kepler mv household ours
eventually test -d whole/ours
echo saved >whole/ours/a
echo saved >part/b
eventually is_stored ours/a saved
eventually is_stored ours/b saved
[ ! -e whole/household ]
unfollow part whole
ok 'so do running syncs'

store=kepler:
mkdir whole/anna/trip
echo 1 >whole/anna/trip/photo
once whole
kepler access anna/trip/ --write ben
ben once bens
mv whole/anna/trip whole/anna/rome
mkdir whole/anna/trip
echo 2 | tee whole/anna/trip/photo >whole/anna/trip/surprise
echo 3 >whole/anna/rome/photo
once whole
is_stored anna/trip/photo 2
ben refuses 'there is no' kepler cat anna/trip/surprise
ben once bens
[ "$(ls bens/anna) $(cat bens/anna/rome/*)" = 'rome 3' ]
ok 'members follow a renamed folder, and do not get the new folder of its name'

kepler access anna/rome/ --revoke ben
ben once bens
says bens 'no longer shared'
echo unsent >bens/anna/rome/photo
ben refuses 'exists only on this machine' once bens
ok 'a folder that is no longer shared is reported, and a save in it fails'

kepler access anna/trip/ --read ben
scanner=$(api /v1/keys --json '{"grants": [{"right": "add", "on": "anna/"}]}' | jq --raw-output '"\(.id).\(.secret)"')
api /v1/changes | jq --exit-status '[.shared_folders[]] | index("anna/") != null' >/dev/null
if KEPLER_TOKEN=$scanner api /v1/changes 2>&1 | grep -e anna/ -e ours; then fail 'the feed names a folder to a key that may not list'; fi
ok 'the feed names no shared folder that the key may not list'

for name in tax family; do
  mkdir whole/anna/$name
  echo $name >whole/anna/$name/file
  once whole
  kepler access anna/$name/ --write ben
done
once whole
echo private >whole/anna/tax/unsent
echo public >whole/anna/family/unsent
kepler mv anna/tax anna/between
kepler mv anna/family anna/tax
kepler mv anna/between anna/family
once whole
holds whole/anna/tax/file family
if grep -r private whole/anna/tax || grep -r public whole/anna/family; then fail 'a file went to the wrong folder'; fi
[ "$(cat whole/anna/*/unsent | sort | xargs)" = 'private public' ]
mkdir whole/home
echo saved >whole/ours/late
admin kepler mv ours home
once whole
is_stored home/late saved
[ ! -e whole/ours ]
ok "a local folder that has a shared folder's new name makes way, and is not merged with it"

store=kepler:anna
for machine in renames merges; do
  mkdir -p $machine/trip
  echo private >$machine/trip/$machine
  refuses 'the members of the shared folder trip/ would get' once $machine
  ben refuses 'there is no' kepler cat anna/trip/$machine
done
kepler sync --resume keep renames
kepler sync --resume apply merges
once merges renames
holds renames/trip*conflict*/renames private
[ "$(ben kepler ls anna/trip | xargs)" = 'anna/trip/merges anna/trip/photo anna/trip/surprise' ]
mkdir copy
cp -r merges/trip copy
once copy
agree copy renames
ok "a first sync asks before it gives files to a shared folder's members, and not about a copy"

echo text | kepler put - anna/trip/inner/old
kepler access anna/trip/inner/ --write ben
mkdir -p nested/trip/inner
echo text >nested/trip/inner/old
echo private >nested/trip/secret
for _ in 1 2 3; do refuses 'would get' once nested; done
ben refuses 'there is no' kepler cat anna/trip/secret
ok 'a shared folder inside it does not answer that question'
