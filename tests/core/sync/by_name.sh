#!/usr/bin/env bash
# Large files are fetched by name, so that only the client hashes them, and by CID after a failure.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand python3
cluster 1
key=$(key_for shared/)
python3 "$root/tests/harness/servers/damaging_proxy.py" 2>proxy.log &
eventually curl --fail --silent http://127.0.0.1:3100/none/readyz

# through FAULTS COMMAND...: runs it behind the proxy.
through() { KEPLER_URL=http://127.0.0.1:3100/$1 "${@:2}"; }

# limited COMMAND...: runs it with a key that may not ask by CID.
limited() { KEPLER_TOKEN=$key "$@"; }

# requests ROUTE COUNT COMMAND...: the command has so many answered by that route.
requests() {
  local pattern="requests_total.*v1.$1.[{].*2xx" before sent
  before=$(metric "$pattern")
  "${@:3}"
  sent=$(($(metric "$pattern") - before))
  [ "$sent" = "$2" ] || fail "${*:3} sent $sent requests for $1, not $2"
}

mkdir files
head -c 8200K /dev/urandom >files/film
head -c 257K /dev/urandom >files/photo
kepler history shared --keep off --force >/dev/null
kepler sync files $store --quiet

# A node hashes what is requested by CID. Here that is only the film's manifest.
requests chunks 1 requests files 2 kepler get -r shared tree --quiet
requests chunks 1 requests files 2 kepler sync $store one-way --quiet
requests chunks 1 requests files 2 once two-way
requests chunks 1 kepler get -r shared paced --bwlimit 1G --quiet
for folder in tree one-way two-way paced; do agree files $folder; done
ok 'a healthy download takes one request for each file, and the node hashes no large leaf'

requests chunks 2 through content kepler get shared/film film --json >/dev/null 2>said
cmp files/film film
jq --exit-status '.type == "refetched"' said >/dev/null
through content kepler sync $store flipped-one-way --quiet
through content once flipped-two-way
through content kepler get -r shared flipped-paced --bwlimit 1G --quiet
for folder in flipped-*; do agree files "$folder"; done
for name in film photo; do
  refuses 'invalid response' through content+manifest kepler get shared/$name damaged
  refuses 'kepler verify' limited through content kepler get shared/$name damaged
done
[ ! -e damaged ] || fail 'a damaged file got its name'
ok 'after a flipped bit, only that leaf is requested by CID'

through forgetful+1 kepler cat shared/film | cmp files/film
through forgetful+2 kepler cat shared/photo | cmp files/photo
refuses 'replaced or deleted' limited through forgetful+3 kepler cat shared/film
limited through forgetful+4 kepler get -r shared looked-up --quiet
agree files looked-up
ok 'a version that the node has forgotten is fetched by CID, or looked up again'

limited through short kepler get shared/film - --bwlimit 1G | cmp files/film
refuses 'no response' through short+rangeless kepler get shared/film stuck
ok 'a leaf that breaks off is continued for as long as it advances'

requests chunks 10 through minority kepler cat shared/film | cmp files/film
limited through minority kepler cat shared/film | cmp files/film
ok 'without a majority, the leaves are requested by CID if the key may'

# The pipe holds the download back, and under a limit each leaf is a request of its own.
kepler put files/film shared/replaced --quiet
kepler get shared/replaced - --bwlimit 1G | {
  dd bs=1 count=1 status=none
  head -c 8200K /dev/zero | kepler put - shared/replaced --force --quiet
  cat
} | cmp files/film
ok 'a file that is replaced meanwhile arrives as it was'

demand_device /dev/fuse
mkdir drive
XDG_CACHE_HOME=$work/cache through content kepler mount $store drive --read-only
# The first reads are not known to be sequential, and so are not verified.
tail -c +1048577 < <(cat drive/film) | cmp --ignore-initial 1048576:0 files/film
umount drive
ok 'a mount asks by CID after a flipped bit'
