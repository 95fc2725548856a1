#!/usr/bin/env bash
# Any node serves the certificate, health warns of a failing renewal, and renewal needs no particular node.
. "$(dirname "$0")/../../harness/shell/family.sh"
faketime=$(compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1') || skip libfaketime
export HTTP_BIND_ADDR=0.0.0.0
resolve 127.0.0.1
start_ca 127.0.0.1
cluster 3

# forward NUMBER: leads port 443 to that node.
forward() { nft "flush ruleset; table ip router { chain out { type nat hook output priority -100; tcp dport 443 redirect to 300$1; }; }"; }
serial() { openssl s_client -connect "$name:443" -CAfile root.pem -verify_return_error </dev/null 2>/dev/null | openssl x509 -noout -serial; }
is_renewed() { local now; now=$(serial) && [ "$now" != "$first" ]; }

refuses 'expected a DNS name' kepler https enable 192.0.2.1 "${ca[@]}"
refuses 'forward TCP port 443' kepler https enable "$name" "${ca[@]}"
health_says "there is no certificate for $name"
refuses 'most likely cause: the last order of a certificate failed' kepler doctor
forward 3
kepler https enable "HTTPS://$name/" --email admin@example.org "${ca[@]}"
eventually kepler health
for number in 1 2 3; do
  forward "$number"
  eventually kepler --url "https://$name" --ca-file root.pem ls
done
first=$(serial)
! grep -rqa 'PRIVATE KEY' kepler-data n?.log || fail "a private key is stored in the clear"
[ "$(curl --silent --output /dev/null --write-out '%{redirect_url}' "http://$name:3001/files/a?b")" = "https://$name/files/a?b" ]
kepler --url "http://$name:3001" ls
kepler put --quiet password home/a
grep -q '<Key>a</Key>' <(KEPLER_URL=https://$name s3_request GET 'home?list-type=2' --cacert root.pem)
ok "every node serves the name, and plain HTTP still works at home"

kepler https disable
[[ $(kepler open) == http://127.0.0.1:3001/* ]]
kepler https enable "$name" --email admin@example.org "${ca[@]}"
eventually serial
[[ $(serial) == "$first" && $(kepler open) == "https://$name/"* ]] || fail "the certificate was not reused"

holder=$(kepler https status --json | jq --raw-output '.obtained_by[1:]')
others=($((holder % 3 + 1)) $(((holder + 1) % 3 + 1)))
export KEPLER_URL=http://127.0.0.1:300${others[0]}
# start_on_day DAY: starts the other two nodes with their clocks ahead.
start_on_day() { LD_PRELOAD=$faketime FAKETIME=+$1d FAKETIME_DONT_FAKE_MONOTONIC=1 start "${others[@]}"; }
crash 1 2 3
nft 'flush ruleset; table ip router { chain out { type filter hook output priority 0; tcp dport 14000 reject; }; }'
start_on_day 62
eventually health_says 'was not renewed: cannot reach the CA'
refuses 'The next attempt is at' kepler https status
crash "${others[@]}"
forward "${others[1]}"
start_on_day 63
eventually is_renewed
[ "$(grep -c 'Issued certificate' pebble.log)" = 2 ] || fail "the nodes ordered more than they need"
ok "the other nodes renewed it"
