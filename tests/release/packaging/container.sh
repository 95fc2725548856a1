#!/usr/bin/env bash
# Builds the Dockerfile's last stage with Buildah, and runs the image three times with the settings of examples/compose.yaml.
#
# It needs no container engine and no registry: debootstrap makes the base image, the programs are those of target/debug,
# and namespaces stand in for Docker's network. The stages that compile are not run.
. "$(dirname "$0")/../../harness/shell/base.sh"
demand buildah debootstrap ip nsenter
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

# setting SERVICE user|environment|command|healthcheck: what the image and the compose file say, one word a line.
setting() {
  python3 - "$root/examples/compose.yaml" "$@" <<'PYTHON'
import json, os, re, sys, yaml
compose, service, wanted = sys.argv[1:]
image = json.load(open(os.environ["IMAGE_JSON"]))["Docker"]["config"]
given = yaml.safe_load(open(compose))["services"][service]["environment"]
environment = [re.sub(r"\$\{(\w+).*\}", lambda name: os.environ[name[1]], f"{key}={value}") for key, value in given.items()]
print(*{"user": [image["User"]], "environment": image["Env"] + environment, "command": image["Cmd"],
        "healthcheck": image["Healthcheck"]["Test"][1:]}[wanted], sep="\n")
PYTHON
}

declare -A pid
# inside SERVICE command|healthcheck
inside() {
  local words
  mapfile -t words < <(setting "$1" environment && setting "$1" "$2")
  nsenter --target "${pid[$1]}" --net --mount chroot --userspec "$(setting "$1" user)" "$IMAGE" \
    env -i PATH=/usr/local/bin:/usr/bin "${words[@]}"
}

services=(node-a node-b node-c)
printf '192.0.2.%s node-%s\n' 1 a 2 b 3 c >"$IMAGE/etc/hosts"
for number in 1 2 3; do
  service=${services[number - 1]}
  unshare --net --mount sleep infinity &
  pid[$service]=$!
  eventually grep -qx sleep "/proc/$!/comm"
  attach $! $number
  # Like a new Docker volume, it takes its owner and mode from the image.
  cp -a "$IMAGE/data" "$work/$service"
  nsenter --target $! --mount sh -ec "mount --bind '$work/$service' '$IMAGE/data'; mount --rbind /dev '$IMAGE/dev'; mount -t proc proc '$IMAGE/proc'"
  ! inside "$service" healthcheck 2>/dev/null || fail "the health check passes without a node"
  inside "$service" command >"$work/$service.log" 2>&1 &
  eventually inside "$service" healthcheck
done

export KEPLER_TOKEN=$API_TOKEN
for number in 1 2 3; do eventually alive 3 "$built/kepler" --url http://192.0.2.$number:3000; done
"$built/kepler" --url http://192.0.2.1:3000 put -q "$root/README.md" readme
"$built/kepler" --url http://192.0.2.3:3000 cat readme | cmp - "$root/README.md"
[ "$(stat -c %u "$work/node-a/kepler.db")" -ne 0 ] || fail "the node runs as root"
ok "three containers form a cluster without root, and their health checks tell a running node from none"
