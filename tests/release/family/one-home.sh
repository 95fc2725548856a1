#!/usr/bin/env bash
# examples/keepalived.conf, unchanged, on three machines of one home. The address leaves a cut-off machine and a dead one.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand node npm certutil nft keepalived rclone
demand_root "keepalived's script user"
unset KEPLER_URL KEPLER_TOKEN XDG_CONFIG_HOME XDG_DATA_HOME
shared=192.168.1.100
mount -t tmpfs tmpfs /run
ip link add lan up type bridge
ip address add 192.168.1.254/24 dev lan
for number in 1 2 3; do
  mkdir "home$number"
  ip netns add "home$number"
  ip link add "port$number" master lan up type veth peer name eth0 netns "home$number"
  printf '%s\n' 'link set lo up' 'link set eth0 up' "address add 192.168.1.$number/24 dev eth0" \
    'route add default via 192.168.1.254' | ip -n "home$number" -batch -
done
nft "table ip router { chain out { type nat hook output priority -100; tcp dport 443 dnat to $shared:3000; }; }"
resolve 192.168.1.254
start_ca 192.168.1.254
trust_ca

holders() { for number in 1 2 3; do [ -z "$(ip -n "home$number" address show to "$shared")" ] || echo "$number"; done; }
# find_holder [EXCLUDED]: sets `holder` if exactly one machine has the address, and it is not that one.
find_holder() { holder=$(holders) && [[ $holder == [123] && $holder != "${1:-}" ]]; }
is_standing_by() { grep Entering "keepalived$1.log" | tail -n 1 | grep -E 'BACKUP|MASTER'; }
kill_holder() {
  eventually find_holder
  power_off "$holder"
  ip link set "port$holder" down
}

at 1 init --user --name home1 --address 192.168.1.1 >/dev/null
for number in 2 3; do
  at "$number" join --user --name "home$number" "$(at 1 invite --json | jq --raw-output .invitation)" >/dev/null
done
eventually at 1 health
for number in 1 2 3; do
  ip netns exec "home$number" keepalived --dont-fork --log-console --no-syslog --vrrp --use-file "$root/examples/keepalived.conf" \
    --pid "/run/keepalived$number.pid" --vrrp_pid "/run/vrrp$number.pid" >"keepalived$number.log" 2>&1 &
  disown
done
eventually find_holder
at 1 https enable "$name" "${ca[@]}"

# Clients still reach this machine. It hears no other keepalived, so only the probe keeps it from the address.
eventually find_holder
lonely=$holder
drop "$lonely" '!= 192.168.1.254'
began=$SECONDS
eventually find_holder "$lonely"
echo "measured: a cut-off machine gave the address up after $((SECONDS - began)) s"
claims=$(grep -c 'Entering MASTER' "keepalived$lonely.log")
eventually curl --fail --silent --max-time 5 --cacert root.pem "https://$name/readyz?writes=true"
eventually alive 1 at "$lonely"
[ "$(grep -c 'Entering MASTER' "keepalived$lonely.log")" = "$claims" ] || fail "the cut-off machine took the address again"
reconnect "$lonely"
for number in 1 2 3; do
  eventually at "$number" health
  eventually is_standing_by "$number"
done

clients_survive kill_holder
ok "the address survived its machine"
