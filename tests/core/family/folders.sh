#!/usr/bin/env bash
# Homes and shared folders: their members, their renames through every interface, their trash, and their backup.
. "$(dirname "$0")/../../harness/shell/family.sh"
cluster 1
anna_key=$(new_member anna --write Family --quota 1MB)
ben_key=$(new_member ben --write Family)

anna() { KEPLER_TOKEN=$anna_key kepler "$@"; }
ben() { KEPLER_TOKEN=$ben_key kepler "$@"; }
# put NAME...: stores files that contain their last names.
put() { for file; do echo "${file##*/}" | kepler put --quiet - "$file"; done; }
# ben_reads NAME
ben_reads() { [ "$(ben cat "$1")" = "${1##*/}" ]; }
# request KEY METHOD PATH CURL-FLAG...
request() { curl --fail-with-body --silent --show-error --oauth2-bearer "$1" --request "$2" "${@:4}" "$KEPLER_URL/$3"; }
# trash_is KEY NAME...
trash_is() { diff <(request "$1" GET v1/trash | jq '.files[].name | select(endswith("/") | not)' | xargs) <(echo "${@:2}"); }

put Family/a Family/b ben/sub/c
refuses 'only its owner' ben mv Family/ ben/Family
refuses 'only its owner' ben rm -rf Family/
refuses not-owner request "$ben_key" DELETE v1/files/Family/
refuses 403 request "$ben_key" DELETE dav/Family/
for method in MOVE COPY; do
  refuses 403 request "$ben_key" $method dav/ben/sub/ --header 'Destination: /dav/Family/'
done
refuses 'only an admin' ben mv ben/ Family/ben
refuses 'not empty' request "$api_token" DELETE v1/files/Family/
refuses 'cannot be merged' kepler mv Family/ ben/sub
ben_reads Family/a
ok 'a member neither moves nor deletes a shared folder or a home'

ben mv Family/a ben/private
ben mv Family/b Family/c
trash_is "$anna_key" Family/a
trash_is "$ben_key"
if grep private <(request "$anna_key" GET v1/trash); then fail 'the trash tells where the file went'; fi
anna restore Family/a
ben mv Family/a ben/again
anna restore -r Family/
ben_reads Family/a
ok 'a file that is moved out of sight is in the trash'

lab_key() { new_token '{"grants": [{"right": "read", "on": "Lab/"}]}'; }
put Lab/pay
before=$(date --utc +%FT%T.%3NZ)
put Lab/pay
earlier_key=$(lab_key)
kepler mv Lab/pay Office/pay
[ "$(request "$earlier_key" GET "v1/files/Lab/pay?as_of=$before")" = pay ]
refuses 404 request "$(lab_key)" GET "v1/files/Lab/pay?as_of=$before"
ok 'a later key gets no earlier version of such a file'

put anna/Trip/photo anna/Trip/blurred
anna rm anna/Trip/blurred
anna access anna/Trip/ --read ben
ben_reads anna/Trip/photo
trash_is "$ben_key"
refuses 'may not write' ben rm anna/Trip/photo
refuses 'only its owner' ben access anna/Trip/ --write ben
refuses 'only its owner' anna access Family/ --revoke ben
refuses 'only an admin' anna access anna/ --read ben
refuses 'only an admin' anna access anna/Trip/ --owner ben
refuses 'a folder that you own' anna mv anna/Trip/ Family/Trip
kepler access Family/ --owner anna
kepler mkdir dora/
put dora/earlier
kepler rm dora/earlier
trash_is "$(new_member dora)"
kepler user add cleo --home Family/cleo/ >/dev/null
put Family/cleo/Diary/e
refuses 'only an admin' anna access Family/cleo/Diary/ --read dora
refuses 'only an admin' anna access Family/ --read dora
kepler user remove cleo
put Family/Taxes/d
refuses 'could still write' anna access Family/Taxes/ --read ben
refuses 'could still write' anna access Family/Taxes/ --revoke ben
anna access Family/ --revoke ben
refuses 'there is no' ben cat Family/a
anna access Family/ --write ben
grep -q 'Family/ .*anna (owner), ben (write)' <(ben access)
ok 'an owner changes who has access'

app=$(request "$ben_key" POST v1/keys --json '{"grants": [{"right": "read", "on": "anna/Trip/"}]}' | jq --raw-output '"\(.id).\(.secret)"')
before=$(date --utc +%FT%T.%3NZ)
anna mv anna/Trip/ anna/Mistake
anna restore -r anna/ --at "$before"
ben_reads anna/Trip/photo
request "$anna_key" MOVE dav/anna/Trip/ --header 'Destination: /dav/anna/Dav/'
ben_reads anna/Dav/photo
anna sync --quiet --two-way laptop kepler:anna
mv laptop/Dav laptop/Rome
anna sync --quiet --two-way laptop kepler:anna
ben_reads anna/Rome/photo
kepler mv anna/ homes/anna
ben_reads homes/anna/Rome/photo
[ "$(kepler --token "$app" cat homes/anna/Rome/photo)" = photo ]
grep -q 'anna  *homes/anna/ .* of ' <(kepler user list)
ben rm Family/c
kepler mv Family/ Ours
put Family/later anna/later
refuses 'there is no' ben cat Family/later
refuses 'there is no' anna cat anna/later
kepler rm Family/later
trash_is "$ben_key" Ours/c anna/Mistake/photo
ben restore Family/c
[ "$(ben cat Ours/c)" = b ]
ok 'members, app keys, the quota and the trash follow a rename'

put Films/old
kepler snapshot create Films/ before
kepler access Films/ --write ben
ben restore -r Films/ --at before
ben_reads Films/old
kepler rm -rf Films/
trash_is "$ben_key" Films/old anna/Mistake/photo
ben restore Films/old
ben_reads ben/Films/old
kepler restore -r Films/
ben_reads Films/old
kepler rm -rf Films/
put Films/later
refuses 'there is no' ben cat Films/later
kepler rm Films/later
refuses 'without its members' kepler restore -r Films/
refuses 'there is no' ben cat Films/later
ok 'a restored folder has its members, unless another folder has had its name'

put Taxes/return Bills/gas
kepler user set ben --read Taxes/ --read Bills/
kepler rm -rf Taxes/ Bills/
kepler user set ben --no-links
ben ls --deleted -r Taxes/ | grep return
kepler user set ben --revoke Taxes/
kepler access Bills/ --revoke ben
for folder in Taxes Bills; do kepler restore -r "$folder/"; done
refuses 'there is no' ben cat Taxes/return
refuses 'there is no' ben cat Bills/gas
ok 'a member can be removed from a deleted folder, and no other change removes them'

kepler rm -rf ben/
put ben/later
kepler access --json >access.json
kepler backup add usb "n1:$work/usb/repo" --password-file password >/dev/null
kepler backup run usb --wait
kepler rm -rf Ours/
kepler backup restore "n1:$work/usb/repo" --password-file password
ben_reads Ours/a
crash 1
cluster 1
kepler backup restore "n1:$work/usb/repo" --password-file password
kepler access --json | diff access.json -
[ "$(kepler --token "$app" cat homes/anna/Rome/photo)" = photo ]
refuses 'there is no' ben cat ben/later
kepler access ben/ --home-of ben
ben_reads ben/later
ok 'a backup keeps members, owners, and the end of a home'
