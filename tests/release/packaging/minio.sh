#!/usr/bin/env bash
# Follows "Coming from MinIO" with a real MinIO. The node gets the compose file's settings, but runs without a container.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
demand minio mc docker-compose openssl nft
export MC_UPDATE=off MINIO_UPDATE=off

# follow HEADING: runs the first block of commands below it.
follow() {
  guide_block MINIO.md "$1" >block
  bash -e block >/dev/null
}
service() { docker-compose -f examples/compose.one-node.yaml config --format json | jq --raw-output ".services.kepler | $1"; }

mkdir examples
cp "$root/examples/compose.one-node.yaml" examples/
follow 'Start a node'
mapfile -t environment < <(service '.environment | to_entries[] | "\(.key)=\(.value)"')
mapfile -t health_check < <(service '.healthcheck.test[1:][]')
read -ra image_environment < <(sed -n 's/^ENV //p' "$root/Dockerfile")

# What Docker would provide: a network, the service's name and the published port.
mount -t tmpfs tmpfs /run
ip netns add container
ip link add host up type veth peer name eth0 netns container
ip address add 172.18.0.1/24 dev host
printf '%s\n' 'link set lo up' 'link set eth0 up' 'address add 172.18.0.2/24 dev eth0' | ip -n container -batch -
printf '%s\n' '127.0.0.1 localhost' '172.18.0.2 kepler' >hosts
mount --bind hosts /etc/hosts
echo 1 >/proc/sys/net/ipv4/conf/host/route_localnet
publish=$(service '.ports[0] | "tcp dport \(.published) dnat to 172.18.0.2:\(.target)"')
nft "table ip docker { chain out { type nat hook output priority -100; $publish; };
  chain post { type nat hook postrouting priority 100; oifname host masquerade; }; }"
ip netns exec container env -i "${image_environment[@]}" DATA_DIR="$work/data" "${environment[@]}" "$built/kepler-node" &

MINIO_ROOT_USER=my-app MINIO_ROOT_PASSWORD=the-secret-of-my-app MINIO_BROWSER=off minio server --address 127.0.0.1:9000 minio >minio.log 2>&1 &
eventually mc alias set old http://127.0.0.1:9000 my-app the-secret-of-my-app
eventually mc mb --with-versioning old/uploads
mkdir -p files/public
head -c 20000000 /dev/urandom >files/large
for file in 'a b+c%é.txt' public/logo.png changed deleted; do echo "$file" >"files/$file"; done
: >files/empty
mc mirror --quiet files old/uploads >/dev/null
mc cp --quiet --attr 'Content-Type=image/webp;Owner=anna' --tags colour=red files/public/logo.png old/uploads/public/ >/dev/null

eventually ip netns exec container "${health_check[@]}"
follow 'Copy the data'
echo CHANGED >files/changed
rm files/deleted
mc cp --quiet files/changed old/uploads/ >/dev/null
mc rm old/uploads/deleted
# Listings have whole seconds, so `mc diff` takes a copy from the second of the change for outdated.
sleep 1
follow 'Copy the data'
[ -z "$(mc diff old/uploads new/uploads)" ]
mc mirror --quiet new/uploads copied >/dev/null
diff -r files copied
mc ready new
mc ls new/backups
mc stat --json new/uploads/public/logo.png | jq --exit-status '.metadata | ."Content-Type" == "image/webp" and ."X-Amz-Meta-Owner" == "anna"'
mc tag list --json new/uploads/public/logo.png | jq --exit-status '.tagset == null'
[ "$(mc ls --versions new/uploads/public/ | wc -l)" = 1 ]
ok "the current objects came along, without tags and old versions"

# allows_uploads PORT
allows_uploads() {
  curl --silent --include --request OPTIONS --header 'Origin: https://app.example.org' --header 'Access-Control-Request-Method: PUT' \
    "http://127.0.0.1:$1/uploads/new" | grep -i '^access-control-allow-origin'
}
allows_uploads 9000
! allows_uploads 3000 || fail "a bucket without a rule allows another origin"
follow 'Serve browsers'
eventually allows_uploads 3000
mc cp --quiet --attr x-amz-acl=private files/changed new/uploads/public/ >/dev/null
for endpoint in 127.0.0.1:3000 kepler:9000; do
  eventually curl --fail --silent "http://$endpoint/uploads/public/changed"
  refuses 'error: 40' curl --fail --silent --show-error "http://$endpoint/uploads/changed"
done
ok "only the public folder is public, whatever an object's ACL says"
