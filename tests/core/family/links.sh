#!/usr/bin/env bash
# One link for a selection, and showing and extending a link. The holder uses another node than the maker.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand script
cluster 3
ben=$(new_member ben --write Family/)
KEPLER_TOKEN=$(new_member anna --write Family/)
app=$(new_token '{"grants": []}')
holder() { KEPLER_URL=http://127.0.0.1:3002 by "${url#*#}" "$@"; }
link_id() { sed -E 's/.*#|\.[^.]*$//g' <<<"$url"; }

store anna/t/{1,2,2-private,day/3} Family/{1,2}
url=$(kepler share anna/t/{1,2,day} --for 1h)
eventually holder lists files 'anna/t/1 anna/t/2 anna/t/day/3'
[ "$(holder kepler cat anna/t/day/3)" = anna/t/day/3 ]
for path in 'files?prefix=anna/t/&delimiter=/' 'search?q=2' archive/anna/t/; do
  holder api GET "$path" >answer
  grep -q 2 answer
  if grep -q private answer; then fail "$path shows more than the selection"; fi
done
refuses not-found holder api GET files/anna/t/2-private
refuses forbidden holder api POST shares '{"folder": "anna/t/", "names": ["2-private"]}'
api GET keys | jq --exit-status '.keys[] | select(.selected == 3) | .grants == [{right: "share", on: "anna/t/"}]'
ok 'a link serves its selection, and its stored grant reads nothing'

holder api GET me >/dev/null
kepler rm anna/t/1
kepler mv anna/t/day anna/day
store anna/t/{1,2,day/4}
for file in 1 day/4; do refuses not-found holder api GET "files/anna/t/$file"; done
if grep -q t/1 <(holder api GET files); then fail 'a later file of a selected name is listed'; fi
eventually holder lists files anna/t/2
ok 'an item that is deleted or moved drops out for good'

id=$(link_id)
[ "$(kepler share --link "$id")" = "$url" ]
for other in "$ben" "$app" "$api_token" "${url#*#}"; do
  refuses not-found by "$other" api GET "shares/$id"
  refuses not-found by "$other" api PATCH "shares/$id" '{}'
done
refuses not-found api GET "shares/${app%.*}"
borrowed=$(api POST signins/redeem "$(api POST signins '{"expires_in_secs": 600}' | jq '{code}')" | jq --raw-output .token)
refuses 'shorter time' by "$borrowed" api GET "shares/$id"
kepler share --link "$id" --for 1s
has_ended() { grep -q unauthorized <(holder api GET me); }
eventually has_ended
[ "$(kepler share --link "$id" --for 7d)" = "$url" ]
eventually holder lists files anna/t/2
kepler key revoke "$id"
refuses 'no key or link' kepler share --link "$id" --for 7d
url=$(kepler share anna/t/{1,2} --password <password)
[ "$(kepler share --link "$(link_id)")" = "$url" ]
refuses password-required holder api GET files
ok 'only its maker sees a link again, and extends it'

first=$(api GET 'recent-files?limit=2')
rest=$(KEPLER_URL=http://127.0.0.1:3002 api GET "recent-files?after=$(jq --raw-output .next <<<"$first")")
[ "$(jq '.files[]' <<<"$first$rest")" = "$(api GET recent-files | jq '.files[]')" ]
ok 'another node continues a list of recent files'

url=$(kepler share anna/day/3)
kepler mv anna/day/3 anna/day/4
script --quiet --return --command 'kepler key list' screen </dev/null
grep -q "$(link_id)  anna/day/3 was moved to anna/day/4" screen
if grep -q "$(link_id)" <(kepler key list); then fail 'a pipe gets an ended link'; fi
ok 'a terminal shows why a link has ended'

admin kepler user add carl --admin >/dev/null
refuses 'may not share this: ask an admin (carl)' kepler share Family/{1,2}
grep -q 'cannot make share links in /Family/' <(admin kepler user add dora --write Family/ 2>&1)
ok 'a member without the permission to share learns whom to ask'

refuses not-found api POST shares '{"folder": "anna/", "names": ["t/1", "absent"]}'
for names in '[]' '[""]' '["../ben/"]' "$(seq 501 | jq --slurp 'map(tostring)')"; do
  refuses bad-parameter api POST shares "{\"folder\": \"anna/\", \"names\": $names}"
done
# More names, and longer ones, than the record of a key holds.
mapfile -t many < <(seq --format 'anna/many/%0200g' 40)
store "${many[@]}"
url=$(kepler share "${many[@]}" 2>/dev/null)
eventually caught_up 2
holder lists files "${many[*]}"
admin api PATCH users/anna '{"shares_home": false}' >/dev/null
eventually has_ended
ok 'a selection is bounded, and ends with the permission to share'

lists 'search?q=1&limit=2' "Family/1 ${many[0]}"
ok "a search covers all of a member's folders"
