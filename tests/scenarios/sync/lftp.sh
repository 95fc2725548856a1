#!/usr/bin/env bash
# What clients need of a listing: lftp reads a folder's GET, OpenDAL its time, and Libcloud sends the API's version.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand lftp
cluster 1
mkdir -p photos/'a folder' copy
for name in a.jpg .hidden 'a folder/b' '<b>"é" & 5%41#?' 'c:d' index.html; do echo "$name" >"photos/$name"; done
kepler put --quiet -r photos
touch copy/deleted
lftp -u "root,$api_token" -e 'set net:max-retries 2; mirror --delete photos copy; quit' "$KEPLER_URL/dav/"
agree photos copy
api /dav/photos/ >page
if grep -F '<b>' page; then fail 'a name became markup'; fi
ok 'lftp mirrors a folder'

[ "$(api /dav/ --request PROPFIND | grep -o 'GMT</D:getlastmodified>' | wc -l)" = 2 ]
ok 'the root and its folder have a time'

s3_request GET 'photos?Version=2006-03-01' | grep -F '<Key>a.jpg</Key>' >/dev/null
ok 'a listing takes the parameter Version'

KEPLER_TOKEN=$(new_member anna)
api /dav/ >page
if grep -F photos page; then fail "a member sees another's folder"; fi
refuses 'error: 40' api /dav/photos/
ok 'the page lists only what its reader may see'
