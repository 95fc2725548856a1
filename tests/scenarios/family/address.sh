#!/usr/bin/env bash
# Three machines are set up by `init` and `join` alone. Each is unplugged in turn, and then the router is replaced. A member's
# laptop, which is this script's own network namespace, keeps working without a new address or sign-in.
#
# Chromium keeps an address for a minute, so only FULL=1 waits for it after every fault.
. "$(dirname "$0")/../../harness/shell/family.sh"
demand node npm chromium nft avahi-daemon fusermount3 script
demand_device /dev/fuse
unset KEPLER_URL KEPLER_TOKEN XDG_CONFIG_HOME XDG_DATA_HOME XDG_STATE_HOME
export no_proxy='*' NO_PROXY='*'
machines=(1 2 3)
# A machine of another cluster.
lodger=4

build_network() {
  mount -t tmpfs tmpfs /run
  ip link add lan address 02:00:00:00:00:01 up type bridge mcast_snooping 0
  for number in "${machines[@]}" $lodger; do
    mkdir "home$number"
    ip netns add "home$number"
    ip link add "port$number" master lan up type veth peer name eth0 netns "home$number"
    printf '%s\n' 'link set lo up' 'link set eth0 up' | ip -n "home$number" -batch -
    ip netns exec "home$number" nft 'table inet sent { chain out { type filter hook output priority 0; udp dport 5353 counter; }; }'
  done
}

# install_router NETWORK: gives every device an address in NETWORK.0/24. Packets to other networks get no answer.
install_router() {
  network=$1
  printf '%s\n' 'address flush dev lan' "address add $network.100/24 dev lan" "route replace default via $network.254" \
    "neighbour replace $network.254 lladdr 02:00:00:00:00:02 dev lan" | ip -4 -batch -
  for number in "${machines[@]}" $lodger; do
    printf '%s\n' 'address flush dev eth0' "address add $network.$number/24 dev eth0" "route replace default via $network.254" |
      ip -4 -n "home$number" -batch -
  done
}

start_avahi() {
  export LD_LIBRARY_PATH=$root/target/clients/avahi
  printf '%s\n' 'passwd: files' 'group: files' 'hosts: files mdns4_minimal' >nsswitch.conf
  printf '%s\n' root:x:0:0::/:/bin/sh avahi:x:0:0::/:/bin/sh >passwd
  printf '%s\n' root:x:0: avahi:x:0: >group
  echo 'nameserver 127.0.0.1' >resolv.conf
  for file in nsswitch.conf passwd group resolv.conf; do mount --bind "$file" "/etc/$file"; done
  printf '%s\n' '[server]' enable-dbus=no allow-interfaces=lan '[publish]' disable-publishing=yes >avahi.conf
  avahi-daemon --file "$work/avahi.conf" --no-drop-root --no-chroot --no-rlimits >avahi.log 2>&1 &
}

# leads_to URL NUMBER
leads_to() { [ "$(curl --silent --max-time 5 --output /dev/null --write-out '%{remote_ip}' "$1/healthz")" = "$network.$2" ]; }

# answers_over_ipv6 NUMBER: asks as Android does, from an ordinary port.
answers_over_ipv6() {
  python3 - "$url" "$network.$1" <<'PYTHON'
import socket, sys, urllib.parse
labels = urllib.parse.urlsplit(sys.argv[1]).hostname.encode().split(b".")
question = b"".join(bytes([len(label)]) + label for label in labels) + b"\0\0\1\0\1"
phone = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
phone.settimeout(2)
phone.sendto(b"\0\7\0\0\0\1\0\0\0\0\0\0" + question, ("ff02::fb", 5353, 0, socket.if_nametoindex("lan")))
assert socket.inet_aton(sys.argv[2]) in phone.recv(9000)
PYTHON
}

# is_holder NUMBER
is_holder() { grep 'the local name' "home$1/.local/state/kepler/node.log" | tail -n 1 | grep claiming; }

is_settled() {
  for number in "${machines[@]}"; do alive 3 at "$number" || return 1; done
  ! is_holder 2 && ! is_holder 3 && leads_to "$url" 1 && leads_to "$lodger_url" $lodger
}

count_multicast() {
  for number in "${machines[@]}"; do ip netns exec "home$number" nft --json list table inet sent; done |
    jq --slurp '[.. | .packets? // empty] | add'
}

# is_quiet_for SECONDS
is_quiet_for() {
  local before
  before=$(count_multicast)
  sleep "$1"
  idle_packets=$(($(count_multicast) - before))
  [ "$idle_packets" = 0 ]
}

# Each of these saves a file that is named after the fault. `witness` is a machine that runs.
is_stored() { at "$witness" stat "anna/$1"; }
by_machine() { at "$witness" put password "anna/machine-$fault"; }
by_kepler() { kepler put password "anna/kepler-$fault"; }
by_webdav() { curl --fail --silent --connect-timeout 2 --max-time 10 --user "$app_key" --upload-file password "$url/dav/anna/dav-$fault"; }
by_mount() { { [ -e "drive/mount-$fault" ] || cp password "drive/mount-$fault"; } && is_stored "mount-$fault"; }
by_sync() { { [ -e "Documents/$fault" ] || cp password "Documents/$fault"; } && is_stored "Documents/$fault"; }
by_bookmark() { [ -e "bookmark-$fault" ] || ! kill -0 "$browser"; }
by_tab() { [ -e "tab-$fault" ] || ! kill -0 "$browser"; }

# survives FAULT WITNESS WITH_BROWSER: waits until every client works again, and reports the times.
survives() {
  local fault=$1 witness=$2 began=$SECONDS clients=(machine kepler webdav mount sync) waits=()
  if [ "$3" = yes ]; then
    echo "$fault" >&3
    clients+=(bookmark tab)
  fi
  for client in "${clients[@]}"; do
    { eventually "by_$client" && echo "measured: $fault: $client works after $((SECONDS - began)) s"; } &
    waits+=($!)
  done
  for job in "${waits[@]}"; do wait "$job"; done
  kill -0 "$browser" || fail "the browser did not survive $fault"
}

doctor_names_the_move() { grep "^most likely cause: the address of home1 has changed from $1" <(at 1 doctor | tee doctor); }

build_network
install_router 192.168.1
start_avahi
url=$(at 1 init --user --name home1 --json | jq --exit-status --raw-output .local_url)
for number in 2 3; do
  at "$number" join --user --name "home$number" "$(at 1 invite --json | jq --raw-output .invitation)" >joined
  grep -qF "$url" joined || fail "join does not give $url: $(cat joined)"
done
lodger_url=$(at $lodger init --user --name home1 --json | jq --exit-status --raw-output .local_url)
eventually is_settled
eventually answers_over_ipv6 1
ok "each of two clusters has a name of its own"

ip netns exec home2 python3 "$root/tests/harness/servers/server.py" 2>server.log &
alert=$(at 2 alert add http://127.0.0.1:8000/ntfy --json | jq --raw-output .id)
eventually at 2 alert test "$alert"
grep -qF "$url or http://$network.2:3000" ntfy || fail "the alert lacks the address: $(cat ntfy)"
at 2 alert remove "$alert" >/dev/null

eventually is_quiet_for "$(scaled 130 12)"
echo "measured: the idle cluster sent $idle_packets multicast packets in $(scaled 130 12) s, and $(count_multicast) before"

! grep 'UDP 5353' <(at 1 doctor) || fail "doctor misses a name that is answered"
ip netns exec home1 nft 'table ip faults { chain in { type filter hook input priority 0; udp dport 5353 drop; }; }'
refuses 'open UDP 5353' at 2 doctor
reconnect 1
ok "doctor finds a firewall that hides the name"

token=$(sed -n 's/^API_TOKEN=//p' home1/.config/kepler/kepler.env)
mkfifo faults
node "$root/tests/scenarios/family/address.mjs" "$url" "http://$network.1:3000" "$token" <faults &
browser=$!
exec 3>faults
fault=none eventually by_tab
app_key=$(<app-key)
stem=${url#http://}
stem=${stem%%.*}
# Without this path, the system resolves no local names. A lookup fails if the machine that holds the name stalls for 2.5 s.
log_in_by_stem() { LD_LIBRARY_PATH='' kepler login "${stem^^}" --user anna <password >logged-in; }
eventually log_in_by_stem
grep -qF "logged in at $url " logged-in || fail "the name is not completed: $(cat logged-in)"
for fault in 'udp dport 5353' 'udp sport 5353 udp dport != 5353'; do
  nft "table ip laptop { chain in { type filter hook input priority 0; $fault drop; }; }"
  LD_LIBRARY_PATH='' eventually kepler --url "$stem.local." --token "$token" ls
  nft delete table ip laptop
done
ok "commands find the name by a direct answer, and behind a firewall that drops those"
[[ $(kepler open) == "$url"*=KPATHOME* ]] || fail "a link to the local name signs in for more than the home"
kepler login "http://$network.1:3000" --user anna <password
for command in open 'user add ben' 'share anna/'; do
  HOME=$work/home1 ip netns exec home1 script --quiet --return --command "kepler $command" screen </dev/null >/dev/null
  grep -qz "$url/.*http://$network.1:3000/" screen || fail "$command does not give the name and the number: $(cat screen)"
done
[[ $(at 1 open) == "http://$network.1:3000"* ]] || fail "a script does not get the number"
[[ $(at 1 open --json | jq --raw-output .local_url) == "$url"*=KPATHOME* ]] || fail "no home-only link for the name"
mkdir drive Documents
kepler mount --foreground drive anna >mount.log 2>&1 3>&- &
kepler sync --two-way Documents kepler:anna/Documents --watch >sync.log 2>&1 3>&- &
eventually mountpoint drive
survives start 1 no

with_browser=yes
for unplugged in "${machines[@]}"; do
  ip link set "port$unplugged" down
  survives "unplugged-$unplugged" $((unplugged % 3 + 1)) "$with_browser"
  ip link set "port$unplugged" up
  eventually is_settled
  with_browser=$(scaled yes no)
done

install_router 192.168.178
survives new-router 1 yes
eventually is_settled

at 1 init --user --set MDNS=on >/dev/null 3>&-
at 1 stop --user >/dev/null
eventually at 1 ls anna
refuses 'no response' at 1 health
refuses 'no response' at 1 cluster leave
ok "the login of init reaches the files without its node, and no other node answers for that one"

for number in 2 3; do at "$number" stop --user >/dev/null; done
# A node that stops logs no release, so is_holder would find its old claim.
truncate --size 0 home[123]/.local/state/kepler/node.log
install_router 10.0.0
at 1 start --user >/dev/null 3>&-
eventually doctor_names_the_move 192.168.178.1
! grep forget doctor || fail "doctor advises forgetting machines that have only moved"
grep -qF 'kepler init --user --set MDNS=on' doctor || fail "the fix does not fit a user's own node"
for number in 2 3; do at "$number" start --user >/dev/null 3>&-; done
survives restart-behind-new-router 1 "$(scaled yes no)"
eventually is_settled
alive 1 at $lodger

exec 3>&-
wait "$browser"
ok "the way to the files survived each machine and the router"
