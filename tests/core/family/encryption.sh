#!/usr/bin/env bash
# No way to run `kepler` sends a key or a file in the clear, and no outsider is asked for one over plain HTTP.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand python3
outsider=203.0.113.9
tapped=http://192.168.1.5:3100
ip address add 192.168.1.5/32 dev lo
ip address add $outsider/32 dev lo
configure 1 HTTP_BIND_ADDR=0.0.0.0
cluster 1
python3 "$root/tests/harness/servers/tap.py" &
eventually curl --silent $tapped/healthz
mkdir docs
echo 'my tax return' >docs/tax
saved=config/kepler/login.json
laptop() { env -u KEPLER_TOKEN -u KEPLER_URL kepler "$@"; }
is_readable() { grep -qaF -e "$api_token" -e 'my tax return' capture; }

# encrypts COMMAND...
encrypts() {
  : >capture
  "$@" >/dev/null
  [ -s capture ] || fail "$* has not used the tap"
  ! is_readable || fail "$* has sent its key or a file in the clear"
}

curl --silent --oauth2-bearer "$api_token" $tapped/v1/me >/dev/null
is_readable
KEPLER_URL=$tapped encrypts kepler put docs/tax docs/tax
encrypts kepler --url $tapped/files/docs cat docs/tax
encrypts kepler --url $tapped sync --two-way docs kepler:docs
KEPLER_URL=$tapped encrypts "$root/target/debug/notes-example" docs
ok 'flags, variables and the library encrypt'

mkdir -p "${saved%/*}"
jq --null-input "{url: \"$tapped\", token: \"wrong\"}" >$saved
refuses 'token is wrong' laptop ls
jq --exit-status '.cluster == null' $saved
jq --null-input "{url: \"$tapped\", token: \"$api_token\"}" >$saved
encrypts laptop cat docs/tax
jq --exit-status .cluster.certificate $saved
ok 'a login without a pin encrypts, and gets the pin once its key is accepted'

jq '.cluster.certificate.public_key |= .[:24] + "00000000" + .[32:]' $saved >altered
mv altered $saved
refuses 'got no key' kepler --url $tapped ls
rm $saved
KEPLER_URL=$tapped kepler sync --two-way docs kepler:docs --watch >sync.log 2>&1 &
sync=$!
echo first >docs/first
eventually kepler cat docs/first
: >capture
kepler key reset --yes >/dev/null
crash 1
start 1
echo 'my tax return' >docs/later
eventually kepler cat docs/later
! is_readable || fail 'a sync has stopped encrypting'
kill $sync
ok 'a saved certificate goes first, and a sync without one follows a new certificate'

outside() { curl --silent --interface $outsider --output answer --write-out '%{http_code}' "http://192.168.1.5:3001$1" "${@:2}"; }
[ "$(outside /dav/ --request PROPFIND) $(outside /v1/files/docs/tax) $(outside /v1/me --oauth2-bearer "$api_token")" = '400 400 400' ]
grep -F 'kepler https enable' answer
outside /docs/tax --aws-sigv4 aws:amz:us-east-1:s3 --user id:secret
grep '<Message>.*kepler https enable' answer
kepler key create --public --read docs/later
[ "$(outside /) $(outside /healthz) $(outside /v1/files/docs/later)" = '403 200 200' ]
configure 1 PLAIN_HTTP_NETWORKS=203.0.113.0/24
crash 1
start 1
[ "$(outside /v1/me --oauth2-bearer "$api_token")" = 200 ]
ok 'an outsider reads what is public, and is not asked for a key'

demand_device /dev/fuse
mkdir drive
: >capture
KEPLER_URL=$tapped XDG_CACHE_HOME=$work/cache kepler mount drive docs
cmp docs/tax drive/tax
umount drive
[ -s capture ] || fail 'the mount has not used the tap'
! is_readable || fail 'the mount has sent its key or a file in the clear'
ok 'a mount encrypts'

crash 1
rm -r kepler-data/n1
configure 1 SEEDS=127.0.0.1:4002
START_PROBE=healthz start 1
: >capture
refuses 'not ready' kepler --url $tapped put docs/tax docs/tax
! is_readable || fail 'a node that is not ready has got a key or a file in the clear'
kepler --url $tapped --json status | jq --exit-status '.status.ready == false'
ok 'a node without a cluster gets only questions about itself'
