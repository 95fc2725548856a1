# shellcheck shell=bash
# What the tests of users and https share. Each script is one test, in a network of its own.
. "$(dirname "${BASH_SOURCE[0]}")/nodes.sh"
export name=home.example.org

# resolve ADDRESS: makes it the address of $name.
resolve() {
  printf '%s\n' '127.0.0.1 localhost' "$1 $name" >hosts
  mount --bind hosts /etc/hosts
}

# start_ca ADDRESS: starts pebble, which issues certificates for 90 days. root.pem is what browsers must trust.
start_ca() {
  demand pebble openssl nft
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN=pebble -keyout pebble.key \
    -addext basicConstraints=critical,CA:FALSE -addext "subjectAltName=IP:$1" -out pebble.pem 2>/dev/null
  jq --null-input --arg at "$1" '{pebble: {listenAddress: "\($at):14000", managementListenAddress: "\($at):15000",
    certificate: "pebble.pem", privateKey: "pebble.key", httpPort: 80, tlsPort: 443, certificateValidityPeriod: 7776000}}' >pebble.json
  PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=0 pebble -config pebble.json >>pebble.log 2>&1 &
  eventually curl --fail --silent --cacert pebble.pem "https://$1:15000/roots/0" --output root.pem
  # shellcheck disable=SC2034 # The tests use it.
  ca=(--directory "https://$1:14000/dir" --directory-ca "$work/pebble.pem")
}

# trust_ca: makes the browser trust pebble as it would trust a real CA.
trust_ca() {
  mkdir -p .pki/nssdb
  certutil -d sql:.pki/nssdb -N --empty-password
  certutil -d sql:.pki/nssdb -A -t C,, -n pebble -i root.pem
}

# build_homes: three machines, each behind a NAT router with the public address 192.0.2.HOME.
build_homes() {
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
}

# forward_ports HOME: leads the ports of https and of the cluster from that router to its machine.
forward_ports() {
  local machine=192.168.$1.2
  ip netns exec "router$1" nft "table ip nat { chain in { type nat hook prerouting priority -100; iifname != wan return;
    tcp dport { 80, 443 } dnat to $machine:3000; tcp dport 5000 dnat to $machine; udp dport 4000 dnat to $machine; }; }"
}

# at NUMBER ARGUMENT...: runs kepler on the machine homeNUMBER.
at() { HOME=$work/home$1 ip netns exec "home$1" kepler "${@:2}"; }

# drop NUMBER [MATCH]: that machine silently loses all packets from and to the addresses in MATCH, or to any other machine.
drop() {
  ip netns exec "home$1" nft "table ip faults {
    chain in { type filter hook input priority 0; iifname eth0 ${2:+ip saddr $2} drop; };
    chain out { type filter hook output priority 0; oifname eth0 ${2:+ip daddr $2} drop; }; }"
}

# reconnect NUMBER: undoes `drop`.
reconnect() { ip netns exec "home$1" nft delete table ip faults; }

# power_off NUMBER: kills that machine's processes. No peer is told that its connections have ended.
power_off() {
  drop "$1"
  ip netns pids "home$1" | xargs kill -KILL || true
}

# probe_says NUMBER STATUS: whether that machine's probe answers with this status.
probe_says() {
  [ "$(ip netns exec "home$1" curl --silent --output /dev/null --write-out '%{http_code}' 'http://127.0.0.1:3000/readyz?writes=true')" = "$2" ]
}

# clients_survive COMMAND...: browsers and rclone use https://$name before and after the command kills the machine behind it.
clients_survive() {
  local token welcome clients
  token=$(sed -n 's/^API_TOKEN=//p' home1/.config/kepler/kepler.env)
  for number in 1 2 3; do eventually at "$number" put --durability all password "reached-by-$number"; done
  welcome=$(at 1 user add anna)
  mkfifo connected
  node "$root/tests/release/family/takeover.mjs" "$welcome" "$token" >connected &
  clients=$!
  {
    read -r _
    "$@"
    touch killed
    cat
  } <connected
  wait "$clients"
}

# start_updater ADDRESS [COMMAND...]: starts updater.py, and sets `update_url`.
start_updater() {
  demand python3
  touch updates
  python3 "$root/tests/harness/servers/updater.py" "$@" &
  eventually curl --silent "http://$1:8245/"
  # shellcheck disable=SC2034 # The tests use it.
  update_url="http://anna:dns-password@$1:8245/{node}"
}

# last_update_by NODE
last_update_by() { [ "$(tail -n 1 updates)" = "$1" ]; }

# api METHOD PATH [JSON]: a request to /v1/PATH with KEPLER_TOKEN. It prints the body, also that of a refusal.
api() { curl --fail-with-body --silent --oauth2-bearer "$KEPLER_TOKEN" --request "$1" ${3:+--json "$3"} "$KEPLER_URL/v1/$2"; }

# by TOKEN COMMAND...
by() { KEPLER_TOKEN=$1 "${@:2}"; }

# store NAME...: files that contain their names.
store() { for file; do api PUT "files/$file" "$file" >/dev/null; done; }

# lists PATH NAMES: the files in the answer to GET /v1/PATH are exactly these.
lists() { [ "$(api GET "$1" | jq --raw-output '.files[].name | select(endswith("/") | not)' | xargs)" = "$2" ]; }

# new_token JSON: creates a key or link, and prints its token.
new_token() { api POST keys "$1" | jq --raw-output '.id + "." + .secret'; }
