#!/usr/bin/env bash
# A member clears their own trash, versions and snapshots after typing their password, and nothing of others.
. "$(dirname "$0")/../../harness/shell/family.sh"
cluster 1
store anna/earlier
kepler rm anna/earlier
ben=$(new_member ben --write Family/)
first=$(new_member anna --quota 1MB --write Family/ --read Films/)
KEPLER_TOKEN=$first
app=$(new_token '{"grants": []}')
store Family/{mine,draft} anna/kept
kepler snapshot create anna mine
# This device was never given the password, and the first one is signed out.
KEPLER_TOKEN=$(api POST signins/redeem "$(api POST signins '{}' | jq '{code}')" | jq --raw-output .token)
kepler key revoke "${first%.*}"

quota_has() { api GET quotas | jq --exit-status ".quotas[0] | $1" >/dev/null; }
empty_trash() { kepler rm --purge --deleted -r "$1"; }
version_count() { admin api GET "versions/$1" | jq '.versions | length'; }

for film in 1 2; do
  head -c 600000 /dev/urandom | kepler put --quiet - "anna/$film"
  kepler rm "anna/$film"
done
refuses history-full api PUT files/anna/note x
quota_has '.history >= 1200000'
refuses 'confirm your password' empty_trash anna </dev/null
refuses confirm-password api DELETE 'snapshots?folder=anna/&name=mine'
refuses 'password is wrong' empty_trash anna <<<'a guess'
empty_trash anna <password
quota_has '.history < 100'
store anna/note
admin lists 'trash?prefix=anna/' anna/earlier
refuses forbidden by "$app" api POST password/confirm '{"password": "correct horse"}'
refuses 'needs admin' by "$app" empty_trash anna
refuses 'needs admin' empty_trash Films
refuses 'only an admin purges current files' kepler rm --purge -r anna
refuses not-found api POST purge "$(api GET versions/anna/note | jq '{name: "anna/note", version: .versions[0].version}')"
ok 'a member gets out of a full quota with their password'

admin kepler snapshot create anna theirs
kepler rm anna/kept
kepler snapshot delete anna mine
refuses 'someone else took' kepler snapshot delete anna theirs
refuses in-snapshot api POST purge '{"name": "anna/kept", "scope": "trash"}'
admin kepler snapshot delete anna theirs
quota_has '.used == 9'
ok "they delete their own snapshots, and an admin's holds"

admin api PATCH sharing/Family/ '{"user": "anna", "role": "owner"}' >/dev/null
by "$ben" store Family/{his,overwritten,renamed,taken}
store Family/{overwritten,draft}
by "$app" store Family/app
admin store anna/{gift,moved}
admin kepler mv anna/moved ben/moved
kepler mv Family/renamed Family/renamed2
kepler mv Family/taken anna/taken
kepler rm Family/{mine,app,his,overwritten,renamed2} anna/{gift,taken}
refuses 'someone else wrote a version of Family/his' empty_trash /
lists trash 'Family/his Family/overwritten Family/renamed2'
[ "$(version_count Family/taken) $(version_count ben/moved) $(version_count Family/draft)" = '1 1 2' ]
kepler rm --purge --keep-current Family/draft
[ "$(version_count Family/draft)" = 1 ]
ok "in a shared folder only what they wrote goes, although they own it"

# space TOKEN PATH
space() {
  curl --fail --silent --oauth2-bearer "$1" --request PROPFIND --header 'Depth: 0' "$KEPLER_URL/dav/$2" \
    --data '<propfind xmlns="DAV:"><prop><quota-used-bytes/><quota-available-bytes/></prop></propfind>'
}
for path in '' anna/; do grep -q '>9</.*>999991</' <(space "$app" "$path"); done
grep -q 'quota-used-bytes.*404 Not Found' <(space "$ben" '')
ok "WebDAV shows the space of a member's home"
