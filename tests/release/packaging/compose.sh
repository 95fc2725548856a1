#!/usr/bin/env bash
# Follows "Run in containers" and the comments of compose.machine.yaml. The real Compose reads each command's file, and a
# network namespace stands in for the container. container.sh tests the image.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
demand docker-compose nft python3
unset KEPLER_URL KEPLER_TOKEN
mkdir examples
cp "$root"/examples/compose*.yaml examples/
compose=examples/compose.machine.yaml
read -ra image_environment < <(sed -n "s,/data,$work/volume,g; s/^ENV //p" "$root/Dockerfile")

# This machine has the address 10.0.0.4, and another one 10.0.0.5.
mount -t tmpfs tmpfs /run
for name in other container; do ip netns add $name; done
ip link add lan up type veth peer name eth0 netns other
ip link add docker up type veth peer name eth0 netns container
printf '%s\n' 'address add 10.0.0.4/24 dev lan' 'address add 172.18.0.1/24 dev docker' 'route add default via 10.0.0.5' | ip -batch -
printf '%s\n' 'link set '{lo,eth0}' up' 'address add 10.0.0.5/24 dev eth0' 'route add default via 10.0.0.4' | ip -n other -batch -
printf '%s\n' 'link set '{lo,eth0}' up' 'address add 172.18.0.2/24 dev eth0' 'route add default via 172.18.0.1' | ip -n container -batch -
echo 1 >/proc/sys/net/ipv4/ip_forward

service() { jq --raw-output ".services.kepler | $1" project.json; }

# inside COMMAND...
inside() {
  local environment network=()
  mapfile -t environment < <(service '.environment | to_entries[] | "\(.key)=\(.value)"')
  [ "$(service .network_mode)" = host ] || network=(ip netns exec container)
  exec "${network[@]}" env -i "PATH=$PATH" "${image_environment[@]}" "${environment[@]}" "$@"
}

is_healthy_or_gone() { ! is_running 1 || (inside "$root/packaging/healthcheck"); }

up() {
  nft "table ip docker { chain pre { type nat hook prerouting priority -100
    $(service '.ports[]? | "ip daddr 10.0.0.4 \(.protocol) dport \(.published) dnat to 172.18.0.2:\(.target)"')
  }; }"
  inside kepler run >n1.log 2>&1 &
  echo $! >n1.pid
  eventually is_healthy_or_gone
  is_running 1
}

# docker compose [-f FILE] VERB ARGUMENT...
docker() {
  local file=()
  shift
  if [ "$1" = -f ]; then
    file=(-f "$2")
    shift 2
  fi
  docker-compose "${file[@]}" config --format json >project.json
  case $1 in
    up) up ;;
    logs) eventually grep '#signin=' n1.log && cat n1.log ;;
    exec) [ "$2" = kepler ] && (inside "${@:3}") ;;
    *) fail "the test does not know docker compose $1" ;;
  esac
}

# Starts a new cluster as the guide says. Another machine opens the setup link, and joins.
first_steps() {
  local link invitation
  rm -rf volume joined
  eval "$(guide_block DEPLOYMENT.md 'Run in containers')" >printed
  link=$(grep -oP 'http://\S+#signin=\S+' printed)
  ip netns exec other curl --fail --silent --show-error --noproxy '*' --output /dev/null "$link"
  eventually docker compose -f $compose exec kepler kepler cluster members
  invitation=$(docker compose -f $compose exec kepler kepler invite)
  ip netns exec other env -i "${image_environment[@]//volume/joined}" NODE_ID=attic "INVITATION=$invitation" "$built/kepler" run >n2.log 2>&1 &
  echo $! >n2.pid
  eventually alive 2 docker compose -f $compose exec kepler kepler
  crash 1 2
}

# use SETTING...: takes the # from their lines.
use() {
  local name
  for name; do sed -i "s/# $name:/$name:/" $compose; done
}

first_steps
sed -i /NEW_CLUSTER/d $compose
eval "$(sed -n 's/^#   \(.* up .*\)/\1/p' $compose)"
eventually eval "$(sed -n 's/^#   \(.* exec .*\)/\1/p' $compose) 2>&1 | grep attic"
crash 1
ok "the first steps work as written, and the node starts again without NEW_CLUSTER"

cp "$root/$compose" examples/
python3 -m http.server 5000 &
eventually curl --silent --noproxy '*' http://127.0.0.1:5000
! docker compose -f $compose up || fail "the node started although port 5000 is in use"
grep 'TRANSFER_PORT.*Address already in use' n1.log
use TRANSFER_PORT
first_steps
ok "they work on a machine that uses port 5000, as a Synology does"

sed -i '/^ *\(network_mode\|MDNS\):/d' $compose
use ports ADVERTISE_ADDR
first_steps
ok "they work with published ports, as Docker Desktop needs"
