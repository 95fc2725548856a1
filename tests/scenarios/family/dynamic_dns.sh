#!/usr/bin/env bash
# `kepler https follow` checks its input and does not repeat a refused update. A node without a majority fails its probes.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand python3

# The provider answers each update with status 200 and the file `update`.
mkdir provider
echo 'badauth t0ps3cret' >provider/update
python3 -m http.server --bind 127.0.0.1 --directory provider 8000 >/dev/null 2>requests &
eventually curl --fail --silent http://127.0.0.1:8000/
url='http://127.0.0.1:8000/update?token=t0ps3cret&by={node}'
answers() { [ "$(curl --silent --output /dev/null --write-out '%{http_code}' "$KEPLER_URL/$2")" = "$1" ]; }

HTTP_BIND_ADDR=0.0.0.0 cluster 1
refuses 'n9 is no member' kepler https follow "$url" --nodes n1,n9
refuses 'each once' kepler https follow "$url" --nodes n1,n1
refuses '5 minutes' kepler https follow "$url" --nodes n1 --every 10s
refuses placeholder kepler https follow "$url&ip=<ipaddr>" --nodes n1
refuses %23 kepler https follow "$url&password=a#b" --nodes n1

refuses 'badauth ***' kepler https follow "$url" --nodes n1
refuses badauth kepler https status
eventually health_says 'dynamic DNS name is not being updated'
[ "$(grep -c /update requests)" = 1 ] || fail "a refused update was repeated"

# An answer that is not known to mean a success is a doubt.
echo 'addresses unchanged' >provider/update
refuses ipv4=auto kepler https follow "$url" --nodes n1
eventually health_says 'dynamic DNS name may not lead to a node'
kepler https follow "$url&ipv4=auto" --nodes n1

# keepalived's probe passes only for a node that listens on all addresses.
probe=$(sed -n 's/^ *script "\(.*\)"/\1/p' "$root/examples/keepalived.conf")
probe_node() { sh -fc "${probe/:3000/:300$1}"; }
eventually probe_node 1

resolve 127.0.0.1
ADVERTISE_ADDR=$name start 2
has_two_members() { api GET cluster | jq --exit-status '.roster.members | length == 2'; }
eventually has_two_members
eventually answers 200 'readyz?writes=true&other=1'
eventually curl --fail --silent 'http://127.0.0.1:3002/readyz?writes=true'
! probe_node 2 || fail "a node that only its own machine reaches would hold the shared address"
answers 400 'readyz?writes=yes'
refuses 'must not move' kepler https enable "$name" --directory https://127.0.0.1:14000/dir
crash 2
eventually answers 503 'readyz?writes=true'
eventually answers 503 minio/health/cluster
crash 1
if grep -r t0ps3cret said ./*.log kepler-data; then fail "the update URL is not kept secret"; fi
