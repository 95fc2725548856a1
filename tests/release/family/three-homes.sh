#!/usr/bin/env bash
# Dynamic DNS across three homes behind NATs. A cut-off node never takes the name, and the name leaves a dead machine.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand node npm certutil nft dnsmasq rclone
unset KEPLER_URL KEPLER_TOKEN XDG_CONFIG_HOME XDG_DATA_HOME
build_homes
for home in 1 2 3; do forward_ports "$home"; done

# The provider's server has a TTL of 60 s. Clients ask a resolver that caches its answers.
echo "192.0.2.1 $name" >zone
dns=(dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces)
"${dns[@]}" --listen-address=127.0.0.1 --local=/#/ --addn-hosts="$work/zone" --local-ttl=60 2>provider.log &
provider=$!
"${dns[@]}" --listen-address=192.0.2.254 --server=127.0.0.1 2>resolver.log &
resolver=$!
echo 'nameserver 192.0.2.254' >resolv.conf
mount --bind resolv.conf /etc/resolv.conf
eventually getent ahostsv4 "$name"
# The worst case: the resolver fetches the old address just before each update.
cat >update <<END
kill -HUP $resolver
getent ahostsv4 $name >/dev/null
echo "\$1 $name" >zone
kill -HUP $provider
END
start_updater 192.0.2.254 sh update
start_ca 192.0.2.254
trust_ca

at 1 init --user --name home1 --address 192.0.2.1 >/dev/null
for home in 2 3; do
  at "$home" join --user --name "home$home" --address "192.0.2.$home" "$(at 1 invite --json | jq --raw-output .invitation)" >/dev/null
done
for home in 1 2; do at "$home" init --user --set HTTP_BIND_ADDR=0.0.0.0 >/dev/null; done
eventually at 1 health
at 1 https follow "$update_url" --nodes home1,home2
at 1 https enable "$name" "${ca[@]}"

# This node is next in line, takes the holder for dead, and can still reach the provider.
knows_holder() { at 2 https status --json | jq --exit-status '.follow.holder == "home1"'; }
eventually knows_holder
drop 2 '!= 192.0.2.254'
eventually probe_says 2 503
eventually alive 1 at 2
# No state marks a takeover that does not happen. This is longer than the pause between two updates.
sleep 30
reconnect 2
for home in 1 2 3; do eventually at "$home" health; done
! grep -q home2 updates || fail "the cut-off node took the name"

clients_survive power_off 1
last_update_by home2
echo "measured: the name was updated after $(($(stat -c %Y updates) - $(stat -c %Y killed))) s"

reconnect 1
at 1 start
for home in 1 2 3; do eventually at "$home" health; done
eventually last_update_by home1
ok "the name survived its machine, and returned to it"
