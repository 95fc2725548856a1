#!/usr/bin/env bash
# By default, Traefik ends a request whose body takes over 60 s. A video that needs longer is stored all the same.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
demand traefik tc

# The laptop has an uplink of 8 Mbit/s.
mount -t tmpfs tmpfs /run
ip netns add laptop
ip link add proxy up type veth peer name eth0 netns laptop
ip address add 10.9.0.1/24 dev proxy
printf '%s\n' 'link set eth0 up' 'address add 10.9.0.2/24 dev eth0' | ip -n laptop -batch -
tc -n laptop qdisc add dev eth0 root tbf rate 8mbit burst 64kb latency 200ms

cluster 1
cat >routes.yaml <<'YAML'
http:
  routers:
    kepler: { rule: "PathPrefix(`/`)", service: kepler }
  services:
    kepler: { loadBalancer: { servers: [{ url: "http://127.0.0.1:3001" }] } }
YAML
traefik --entrypoints.web.address=10.9.0.1:8000 --providers.file.filename=routes.yaml --accesslog \
  --global.checknewversion=false --global.sendanonymoususage=false >traefik.log 2>&1 &
export KEPLER_URL=http://10.9.0.1:8000
eventually curl --fail --silent --noproxy '*' $KEPLER_URL/readyz

head -c 70000000 /dev/urandom >party.mp4
ip netns exec laptop kepler put party.mp4 party.mp4
kepler get party.mp4 - | cmp - party.mp4
eventually grep -q 'POST /v1/uploads/.*/complete' traefik.log
grep -E 'PUT /v1/files/party.mp4[^"]*" (499|50[24])' traefik.log || fail "Traefik did not end the first request"
ok "the video went on in $(grep -c 'PUT /v1/uploads/' traefik.log) parts"

# Each photo is smaller than a chunk, but together they need longer than the limit.
mkdir photos
for number in {1..24}; do head -c 4090K /dev/urandom >"photos/$number.jpg"; done
ip netns exec laptop kepler sync photos kepler:photos
ok "photos that share the link are stored"
