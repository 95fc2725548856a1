#!/usr/bin/env bash
# Builds the Dockerfile's last stage with Buildah, and runs the image with the settings of the compose files.
#
# It needs no container engine and no registry: debootstrap makes the base image, the programs are those of target/debug,
# and namespaces stand in for Docker's network. The stages that compile are not run.
. "$(dirname "$0")/../../harness/shell/base.sh"
demand buildah curl debootstrap ip nsenter pgrep
demand_root debootstrap
python3 -c 'import yaml' 2>/dev/null || skip PyYAML

if [ -z "${IMAGE:-}" ]; then
  export BUILDAH_ISOLATION=chroot BUILDAH_FORMAT=docker
  buildah=(buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs)
  base=$("${buildah[@]}" from scratch)
  files=$("${buildah[@]}" mount "$base")
  debootstrap --variant=minbase bookworm "$files" >"$work/log" || fail "$(tail "$work/log")"
  "${buildah[@]}" commit --quiet --rm "$base" docker.io/library/debian:bookworm-slim >/dev/null
  mkdir "$work/programs"
  cp "$built/kepler" "$built/kepler-node" "$work/programs"
  snapshot "$work/source"
  "${buildah[@]}" build --pull-never --build-context programs="$work/programs" --tag keplerfs "$work/source" >"$work/log" 2>&1 ||
    fail "$(tail "$work/log")"
  "${buildah[@]}" inspect --type image keplerfs >"$work/image.json"
  IMAGE=$("${buildah[@]}" mount "$("${buildah[@]}" from keplerfs)")
  export IMAGE IMAGE_JSON=$work/image.json
fi
isolate

CLUSTER_KEY=$("$built/kepler" key generate)
export CLUSTER_KEY API_TOKEN=a-token-for-the-container-test

cd "$work"

# setting SERVICE user|environment|command|healthcheck: what the image and the file $compose say, one word a line.
setting() {
  python3 - "$root/examples/$compose" "$@" <<'PYTHON'
import json, os, re, sys, yaml
compose, service, wanted = sys.argv[1:]
image = json.load(open(os.environ["IMAGE_JSON"]))["Docker"]["config"]
given = yaml.safe_load(open(compose))["services"][service]["environment"]
environment = [re.sub(r"\$\{(\w+).*\}", lambda name: os.environ[name[1]], f"{key}={value}") for key, value in given.items()]
print(*{"user": [image["User"]], "environment": image["Env"] + environment, "command": image["Cmd"],
        "healthcheck": image["Healthcheck"]["Test"][1:]}[wanted], sep="\n")
PYTHON
}

declare -a pid user service variables

# create NUMBER SERVICE USER VARIABLE=VALUE...: makes a container at 192.0.2.NUMBER. It can write only to its own /tmp and
# to the folder volumeNUMBER.
create() {
  service[$1]=$2
  user[$1]=${3:-$(setting "$2" user)}
  variables[$1]=$(setting "$2" environment && printf '%s\n' PLAIN_HTTP_NETWORKS=192.0.2.0/24 "${@:4}")
  unshare --net --mount sleep infinity &
  pid[$1]=$!
  eventually grep -qx sleep "/proc/$!/comm"
  attach $! "$1"
  # Like a new Docker volume, it takes its owner and mode from the image.
  [ -e "volume$1" ] || cp -a "$IMAGE/data" "volume$1"
  nsenter --target $! --mount sh -ec "
    mount --bind --read-only '$IMAGE' '$IMAGE'
    mount --bind '$work/volume$1' '$IMAGE/data'
    mount --rbind /dev '$IMAGE/dev'
    mount -t proc proc '$IMAGE/proc'
    mount -t tmpfs tmpfs '$IMAGE/tmp'"
}

# inside NUMBER COMMAND...: the command is process 1, as that of a container is.
inside() {
  local environment
  mapfile -t environment <<<"${variables[$1]}"
  nsenter --target "${pid[$1]}" --net --mount unshare --pid --fork chroot --userspec "${user[$1]}" "$IMAGE" \
    env -i PATH=/usr/local/bin:/usr/bin "${environment[@]}" "${@:2}"
}

# run NUMBER command|healthcheck
run() {
  local words
  mapfile -t words < <(setting "${service[$1]}" "$2")
  inside "$1" "${words[@]}"
}

declare -a job
is_up_or_gone() { ! kill -0 "${job[$1]}" || run "$1" healthcheck; }

# start NUMBER
start() {
  ! run "$1" healthcheck 2>/dev/null || fail "the health check passes without a node"
  run "$1" command >"$1.log" 2>&1 &
  job[$1]=$!
  eventually is_up_or_gone "$1"
  kill -0 "${job[$1]}" || fail "container $1 has exited: $(cat "$1.log")"
}

# remove NUMBER: stops a container as Docker does, and keeps its volume.
remove() {
  kill "$(pgrep --ns "${pid[$1]}" --nslist net --exact --oldest kepler-node)"
  wait "${job[$1]}" || fail "container $1 did not stop cleanly: $(tail "$1.log")"
  ip link delete "port$1"
  kill "${pid[$1]}"
}

compose=compose.yaml
services=(node-a node-b node-c)
printf '192.0.2.%s node-%s\n' 1 a 2 b 3 c >"$IMAGE/etc/hosts"
for number in 1 2 3; do
  create $number "${services[number - 1]}"
  start $number
done
export KEPLER_TOKEN=$API_TOKEN
for number in 1 2 3; do eventually alive 3 "$built/kepler" --url http://192.0.2.$number:3000; done
"$built/kepler" --url http://192.0.2.1:3000 put -q "$root/README.md" readme
"$built/kepler" --url http://192.0.2.3:3000 cat readme | cmp - "$root/README.md"
[ "$(stat -c %u volume1/kepler.db)" -ne 0 ] || fail "the node runs as root"
ok "three containers form a cluster without root, and their health checks tell a running node from none"
for number in 1 2 3; do remove $number; done

compose=compose.machine.yaml
create 4 kepler
start 4
eventually grep -q '/settings/setup#signin=' 4.log
joining=(NODE_ID=attic NEW_CLUSTER= "INVITATION=$(inside 4 kepler invite)")
mkdir -m 755 volume5
create 5 kepler 1026:100 "${joining[@]}"
[[ $(run 5 command 2>&1) == *'chown -R 1026:100'* ]] || fail "kepler run has no remedy for root's volume"
[[ $(inside 5 env BIND_ADDR=127.0.0.1 MDNS=off kepler-node 2>&1) == *'chown -R 1026:100'* ]] ||
  fail "the node has no remedy for root's volume"
chown -R 1026:100 volume5
start 5
eventually alive 2 inside 5 kepler
head -c 5M /dev/urandom >file
inside 4 kepler put - kept <file
[ "$(stat -c %u volume{4,5}/kepler.db | xargs)" = '10001 1026' ] || fail 'the nodes run as other users'
[[ $(inside 4 kepler init --user 2>&1) == *"container's environment"* ]] || fail 'kepler init runs in a container'
ok "containers of two users found and join a cluster"

for number in 4 5; do remove $number; done
create 4 kepler '' NEW_CLUSTER=
create 5 kepler 1026:100 "${joining[@]}"
for number in 4 5; do start $number; done
for number in 4 5; do
  eventually alive 2 inside $number kepler
  inside $number kepler cat kept | cmp - file
done
ok "they are recreated without loss"

inside 5 kepler put - photo.heic <"$root/node/media/src/sample.heic"
inside 5 ffmpeg -nostdin -loglevel error -f lavfi -i testsrc=duration=1 /tmp/video.mp4
inside 5 kepler put /tmp/video.mp4 video.mp4
inside 5 kepler put - page.pdf <<'PDF'
%PDF-1.4
1 0 obj <</Type/Catalog/Pages 2 0 R>> endobj
2 0 obj <</Type/Pages/Kids[3 0 R]/Count 1>> endobj
3 0 obj <</Type/Page/Parent 2 0 R/MediaBox[0 0 99 99]>> endobj
trailer <</Root 1 0 R>>
PDF
token=$(sed -n 's/^API_TOKEN=//p' volume5/kepler.env)
for name in photo.heic video.mp4 page.pdf; do
  type=$(curl --silent --noproxy '*' --oauth2-bearer "$token" --output thumbnail --write-out '%{content_type}' \
    "http://192.0.2.5:3000/v1/thumbnails/$name")
  [ "$type" = image/jpeg ] || fail "$name has no thumbnail: $(cat thumbnail)"
done
ok "the image renders HEIC, video and PDF"
