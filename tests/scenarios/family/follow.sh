#!/usr/bin/env bash
# The next listed node updates dynamic DNS when the first dies, and the URL stays secret.
. "$(dirname "$0")/../../harness/shell/family.sh"
start_updater 127.0.0.1
cluster 3
follow_has() { api GET https | jq --exit-status ".follow | $1"; }

kepler https follow - --nodes n2,n3 <<<"$update_url"
eventually last_update_by n2

crash 2
eventually last_update_by n3
eventually follow_has '.holder == "n3" and .problem == null'
! grep -q n1 updates || fail "a node that is not listed took the name"
api GET https >status
! grep -rqa dns-password kepler-data n?.log status || fail "the update URL is stored or shown in the clear"

kepler https unfollow
follow_has '. == null'
ok "the name followed the living node"
