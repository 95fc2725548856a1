#!/usr/bin/env bash
# Orders on one node whose name has only IPv6: the CA's errors, a resumed order, `https renew`, and renewal information.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand python3
grep -q ::1 <(ip -6 address show lo) || skip IPv6
resolve ::1
start_ca 127.0.0.1
python3 "$root/tests/harness/servers/authority.py" &
eventually curl --fail --silent --cacert pebble.pem https://127.0.0.1:14443/dir
nft 'table ip6 router { chain out { type nat hook output priority -100; tcp dport 443 redirect to 3001; }; }'
HTTP_BIND_ADDR=0.0.0.0 cluster 1

enable_at() { kepler https enable "$name" --directory "https://127.0.0.1:14443/$1" --directory-ca pebble.pem; }
served() { openssl s_client -connect "$name:443" -CAfile root.pem -verify_return_error </dev/null 2>/dev/null | openssl x509 -noout "$1"; }
issued() { grep -c 'Issued certificate' pebble.log; }
# has_asked COUNT: whether the node has asked for so many windows.
has_asked() { [ "$(wc -l <asked)" = "$1" ]; }
# The CA's window opens after 40 days. Without it, the node would renew after 60.
follows_window() { [[ $(kepler https status --json | jq --raw-output .next_order) < $(date -u -d '+42 days' +%F) ]]; }
crash_and_listen_on_ipv6() {
  crash 1
  HTTP_BIND_ADDR=:: start 1
  eventually kepler ls
}

refuses 'automatic https is off' kepler https renew
refuses 'is larger than 256 KiB' enable_at huge
touch outage
refuses 'the CA answered 503 Service Unavailable: closed for maintenance (serverInternal) (ordered by n1)' enable_at dir
mv outage quick
refuses 'refused (connection); the name has only IPv6' kepler https renew
rm quick
ok "errors quote the CA, and say what IPv6 needs"

crash_and_listen_on_ipv6
touch no-download
refuses 'fetch the certificate: the CA answered 502 Bad Gateway: upstream is down' kepler https renew
rm no-download
crash_and_listen_on_ipv6
kepler https renew
[ "$(issued)" = 1 ] || fail "the issued certificate was discarded"
first_key=$(served -pubkey)
! grep -rqa 'PRIVATE KEY' kepler-data n1.log || fail "a private key is stored in the clear"
ok "an order is resumed after a failed download and a crash"

eventually follows_window
kepler https renew
[[ $(served -pubkey) != "$first_key" && $(issued) = 2 ]] || fail "the key was not replaced"
[ "$(cat replaced)" = "$(head -1 asked)" ] || fail "the order did not name its predecessor"
eventually has_asked 2
eventually follows_window
ok "the renewal follows the CA's window, and a request replaces the key"

touch "recall-$(tail -1 asked)" claimed
crash_and_listen_on_ipv6
eventually has_asked 4
[ "$(issued)" = 3 ] || fail "the recalled certificate was not replaced"
stolen_key=$(served -pubkey)
kepler key reset --yes
eventually has_asked 5
[ "$(served -pubkey)" != "$stolen_key" ] || fail "a reset of the keys kept that of https"
kepler key reset --yes 2>&1 | grep 'https keeps its old key'
refuses 'renewed early 3 times within a week' kepler https renew
[ "$(issued)" = 4 ] || fail "the node ordered more than it needs"
ok "a recalled certificate is replaced at once, within the weekly limit"
