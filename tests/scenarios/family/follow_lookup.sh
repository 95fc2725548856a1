#!/usr/bin/env bash
# A provider with both kinds of address is called over IPv4. Its unknown answer counts only if the name resolves to the node.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand python3 ip
ip address add 192.0.2.1/24 dev lo
ip address add 2001:db8::1/64 dev lo nodad || skip IPv6
touch hosts
mount --bind hosts /etc/hosts
point_name_at() { printf '%s\n' '127.0.0.1 localhost' '2001:db8::1 dns.test six.test' '192.0.2.1 dns.test' "$1 $name" >hosts; }
point_name_at 192.0.2.99

mkdir provider
echo 'thank you' >provider/update
python3 -m http.server --bind :: --directory provider 8000 >/dev/null 2>requests &
eventually curl --fail --silent http://127.0.0.1:8000/
follow() { kepler https follow "http://$1:8000/update?hostname=$name" --nodes n1; }

BIND_ADDR=0.0.0.0 ADVERTISE_ADDR=192.0.2.1 cluster 1
refuses 'not known to mean a success: thank you' follow dns.test
grep '^::ffff:192.0.2.1 .*/update' requests || fail "the call did not go over IPv4: $(<requests)"
point_name_at 192.0.2.1
follow dns.test

echo good >provider/update
point_name_at 2001:db8::1
refuses 'over IPv6, which the node does not serve' follow six.test
ok "an update counts only if the name leads to the node"
