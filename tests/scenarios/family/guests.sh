#!/usr/bin/env bash
# What a member's laptop and snapshots can do to another's folder, and what a change of access leaves in place.
. "$(dirname "$0")/../../harness/shell/family.sh"
cluster 1
anna_key=$(new_member anna --quota 1MB)
ben_key=$(new_member ben --write Family/)
cleo_key=$(new_member cleo --admin)
anna() { by "$anna_key" kepler "$@"; }
ben() { by "$ben_key" kepler "$@"; }
# tells WORDS COMMAND...: the command succeeds, and says these words.
tells() {
  "${@:2}" >said 2>&1 || fail "${*:2} failed: $(cat said)"
  grep -qF -- "$1" said || fail "${*:2} does not say '$1': $(cat said)"
}
store Family/{a,sub/b} anna/Trip/day/c

family_returns() {
  tells 'Family/ is fetched again' ben sync --two-way laptop kepler:
  lists 'files?prefix=Family/' 'Family/a Family/sub/b'
  [ -f laptop/Family/sub/b ]
}
ben sync --quiet --two-way laptop kepler:
mv laptop/Family laptop/ben/
family_returns
mv laptop/Family laptop/Renamed
refuses 'Family/ is fetched again' ben sync --two-way laptop kepler:
lists 'files?prefix=Family/' 'Family/a Family/sub/b'
rm -r laptop/Renamed
rm -r laptop/Family
family_returns
rm -r laptop/Family/sub
ben sync --quiet --two-way laptop kepler:
lists 'files?prefix=Family/' Family/a
ok 'moving or deleting a shared folder on a laptop does not empty it'

for issuer in "$ben_key" "$api_token"; do
  key=$(curl --fail --silent --oauth2-bearer "$issuer" "$KEPLER_URL/v1/keys" --json \
    '{"grants": [{"right": "read", "on": "Family/"}, {"right": "write", "on": "Family/"}]}' | jq --raw-output '"\(.id).\(.secret)"')
  tablet=tablet-${key%.*}
  by "$key" kepler sync --quiet --two-way "$tablet" kepler:
  rm -r "$tablet/Family"
  tells 'Family/ is fetched again' by "$key" kepler sync --two-way "$tablet" kepler:
  lists 'files?prefix=Family/' Family/a
  curl --fail --silent --oauth2-bearer "$key" "$KEPLER_URL/v1/sharing?protected=1" |
    jq --exit-status '.people == [] and [.folders[] | [.folder, .members]] == [["Family/", []]]' >/dev/null
done
ok "neither does a sync with an app key or a plain key, which learns no user's name"

anna access anna/Trip/ --write ben
ben snapshot create anna/Trip his
anna snapshot create anna/Trip hers
by "$cleo_key" kepler snapshot create anna/Trip admins
refuses 'someone else took' ben snapshot delete anna/Trip hers
refuses 'someone else took' anna snapshot delete anna/Trip admins
anna access anna/Trip/ --revoke ben
anna snapshot delete anna/Trip his
ok "a user deletes a guest's snapshot in their home"

tells 'nothing to purge' anna rm --purge --deleted -r anna
ok 'the empty trash of a home is no failure'

anna access anna/Trip/day/ --write ben
anna access anna/Trip/ --read ben
tells 'ben may still write anna/Trip/day/' anna access anna/Trip/ --revoke ben
ok 'revoking names the folders that stay shared'

ben sync --quiet --two-way family kepler:Family
kepler mv Family/ Ours
tells 'continues with kepler:Ours/' ben sync --two-way family kepler:Family
ok 'a sync follows its folder to the new name'

tells 'Ours/ has no quota' kepler access Ours/ --home-of anna
ok 'a new home without a quota is pointed out'

tells 'signed ben out' kepler user sign-out ben
ok 'signing out names the user'
