#!/usr/bin/env bash
# A registry of container images keeps them here: one is pushed while the node of its
# registry dies, and pulled through another registry beside another node.
. "$(dirname "$0")/lib.sh"

# Registry 0 knows one address, behind which there is always a node.
python3 "$(dirname "$0")/relay.py" 5200 &
serve() {
  cat > "registry-$1.yml" <<END
version: 0.1
http: { addr: 127.0.0.1:$((5100 + $1)) }
storage:
  s3:
    region: us-east-1
    regionendpoint: $2
    bucket: images
    accesskey: $AWS_ACCESS_KEY_ID
    secretkey: $AWS_SECRET_ACCESS_KEY
    secure: false
    v4auth: true
  delete: { enabled: true }
END
  docker-registry serve "registry-$1.yml" > "registry-$1.log" 2>&1 &
}
export AWS_ENDPOINT_URL=${endpoints[0]}
aws s3 mb s3://images
serve 0 http://127.0.0.1:5200
serve 1 "${endpoints[1]}"
trap 'kill $(jobs -p)' EXIT

# An image of one layer of 100 MB, made by hand.
mkdir -p image/blobs/sha256
head -c 100000000 /dev/urandom > file
tar cf plain file
gzip -1 < plain > layer
blob() {
  local digest
  digest=$(sha256sum "$1" | cut -d' ' -f1)
  cp "$1" "image/blobs/sha256/$digest"
  echo "\"digest\":\"sha256:$digest\",\"size\":$(stat -c %s "$1")"
}
echo "{\"architecture\":\"amd64\",\"os\":\"linux\",\"config\":{},\"rootfs\":{\"type\":\"layers\",\"diff_ids\":[\"sha256:$(sha256sum plain | cut -d' ' -f1)\"]}}" > config
type=application/vnd.oci.image
echo "{\"schemaVersion\":2,\"mediaType\":\"$type.manifest.v1+json\",\"config\":{\"mediaType\":\"$type.config.v1+json\",$(blob config)},\"layers\":[{\"mediaType\":\"$type.layer.v1.tar+gzip\",$(blob layer)}]}" > manifest
echo "{\"schemaVersion\":2,\"manifests\":[{\"mediaType\":\"$type.manifest.v1+json\",$(blob manifest),\"annotations\":{\"org.opencontainers.image.ref.name\":\"it\"}}]}" > image/index.json
echo '{"imageLayoutVersion":"1.0.0"}' > image/oci-layout

for _ in $(seq 50); do curl -fs 127.0.0.1:5100/v2/ > /dev/null && curl -fs 127.0.0.1:5101/v2/ > /dev/null && break; sleep 0.2; done
kill_soon
skopeo --insecure-policy copy --retry-times 3 --dest-tls-verify=false oci:image:it docker://127.0.0.1:5100/some/image:1
skopeo --insecure-policy copy --src-tls-verify=false docker://127.0.0.1:5101/some/image:1 oci:pulled:it
cmp layer "pulled/blobs/sha256/$(sha256sum layer | cut -d' ' -f1)"
