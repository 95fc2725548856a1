#!/usr/bin/env bash
# Three homes behind NATs, from `kepler init` to a second person's first photo in four steps. A relative opens her album.
. "$(dirname "$0")/lib.sh"
demand node npm certutil nft
unset KEPLER_URL KEPLER_TOKEN XDG_CONFIG_HOME XDG_DATA_HOME
mount -t tmpfs tmpfs /run
ip link add internet up type bridge
ip address add 192.0.2.254/24 dev internet
for home in 1 2 3; do
  mkdir "home$home"
  ip netns add "router$home"
  ip netns add "home$home"
  ip link add "line$home" master internet up type veth peer name wan netns "router$home"
  printf '%s\n' "link add lan up type veth peer name eth0 netns home$home" 'link set wan up' \
    "address add 192.0.2.$home/24 dev wan" "address add 192.168.$home.1/24 dev lan" | ip -n "router$home" -batch -
  printf '%s\n' 'link set lo up' 'link set eth0 up' "address add 192.168.$home.2/24 dev eth0" \
    "route add default via 192.168.$home.1" | ip -n "home$home" -batch -
  ip netns exec "router$home" sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
  ip netns exec "router$home" nft 'table ip nat { chain out { type nat hook postrouting priority 100; oifname wan masquerade; }; }'
done
ip netns exec router1 nft 'table ip nat { chain in { type nat hook prerouting priority -100; iifname != wan return;
  tcp dport { 80, 443 } dnat to 192.168.1.2:3000; tcp dport 5000 dnat to 192.168.1.2; udp dport 4000 dnat to 192.168.1.2; }; }'
resolve 192.0.2.1
start_ca 192.0.2.254

# The browser trusts pebble as it would trust a real CA.
mkdir -p .pki/nssdb
certutil -d sql:.pki/nssdb -N --empty-password
certutil -d sql:.pki/nssdb -A -t C,, -n pebble -i root.pem

# at HOME ARGUMENT...: runs kepler on that home's machine.
at() { HOME=$work/home$1 ip netns exec "home$1" kepler "${@:2}"; }

at 1 init --user --name home1 --address "$name" --https "${ca[@]}"
for home in 2 3; do
  at "$home" join --user --name "home$home" "$(at 1 invite --json | jq --raw-output .invitation)" >/dev/null
done
node "$root/tests/family/phones.mjs" "$(at 1 user add anna --quota 1GB)"
grep -q anna <(at 3 log anna/lake.jpg)
refuses "use https://$name" kepler --url "http://$name" ls

at 1 https disable
grep -z 'http://192.168.1.2:3000/share#.*only at home' <(at 1 share anna/ 2>&1) >/dev/null
ok "a family has moved in"
