#!/usr/bin/env bash
# A node without privileges names the optional programs that it lacks, and uses them once they are installed.
. "$(dirname "$0")/../../harness/shell/base.sh"
demand ffmpeg heif-enc heif-convert pdftoppm jpegtran curl setpriv setsid
isolate

cd "$work"
ffmpeg -nostdin -loglevel error -f lavfi -i testsrc=duration=1 video.mp4 -frames:v 1 photo.jpg
heif-enc -o photo.heic photo.jpg >/dev/null
jpegtran -progressive -crop 6000x4000+0+0 photo.jpg >progressive.jpg
cp photo.jpg long.jpg
truncate --size 33M long.jpg
cat >page.pdf <<'PDF'
%PDF-1.4
1 0 obj <</Type/Catalog/Pages 2 0 R>> endobj
2 0 obj <</Type/Pages/Count 1/Kids[3 0 R]>> endobj
3 0 obj <</Type/Page/MediaBox[0 0 200 100]>> endobj
trailer <</Root 1 0 R>>
PDF

mkdir data bin
# In a user namespace, the node runs as the ordinary user who started the test.
user=()
if is_real_root; then
  chown nobody data bin
  user=(--reuid nobody --regid "$(id -g nobody)" --clear-groups)
fi
install "$built/kepler-node" .
key=$("$built/kepler" key generate)
# Like the systemd unit's User, NoNewPrivileges and CapabilityBoundingSet.
# The node decodes at a low priority. With autogroups, a session of its own keeps other programs from starving that.
setsid setpriv "${user[@]}" --no-new-privs --bounding-set -all \
  env -i PATH="$work/bin" CLUSTER_KEY="$key" NODE_ID=a DATA_DIR="$work/data" REPLICATION_FACTOR=1 ./kepler-node >node.log 2>&1 &
url=http://127.0.0.1:3000
eventually curl -fsS $url/readyz
# An upgrade replaces the file of a running node.
rm kepler-node

files=(video.mp4 photo.heic page.pdf progressive.jpg long.jpg)
for file in "${files[@]}"; do curl -fsS -o /dev/null -T "$file" $url/v1/files/; done
thumbnail() { curl -sS -o answer -w '%{http_code} %{content_type}' "$url/v1/thumbnails/$1"; }
doctor() { "$built/kepler" --url $url doctor; }
counted() { grep -qxF "kepler_thumbnails_total{outcome=\"$1\"} $2" <(curl -fsS $url/metrics); }
eventually counted skipped 1

# Like a libheif without its HEVC plugin, this program starts and writes no image.
ln -s "$(type -P false)" bin/heif-convert
doctor_says() { grep -qE "$1" <(doctor); }
eventually doctor_says 'cannot decode a sample|cannot be confined'
doctor_says 'libheif-plugin-libde265' || skip Landlock
rm bin/heif-convert
ok "a node names a decoder that does not work"

for pair in video.mp4:ffmpeg photo.heic:heif-convert page.pdf:pdftoppm; do
  file=${pair%:*} program=${pair#*:}
  [[ $(thumbnail "$file") == 422* && $(<answer) == *no-thumbnail* && $(<answer) == *"$program"* ]] || fail "$file: $(<answer)"
  grep -q "a makes no thumbnails of .*: $program is not installed" <(doctor) || fail "$(doctor)"
  ln -s "$(command -v "$program")" bin/
done
ok "a node names the missing programs"

for file in "${files[@]}"; do
  for size in small large small; do
    if [ "$(thumbnail "$file?size=$size")" != "200 image/jpeg" ]; then
      ! grep -q 'Landlock is not enabled' node.log || skip Landlock
      fail "$file: $(cat answer node.log)"
    fi
  done
done
# One decode makes both sizes of the HEIC photo.
counted cached $((${#files[@]} + 1)) || fail "thumbnails are not cached"
ok "it makes and caches thumbnails of video, HEIC, PDF and large JPEGs without a restart"

eventually doctor_says '^ok +thumbnails'
heif-enc -q 20 -o IMG_1.HEIC photo.jpg >/dev/null
curl -fsS -o /dev/null -T IMG_1.HEIC $url/v1/files/
eventually counted prepared 1
rm bin/heif-convert
for size in small large; do
  [ "$(thumbnail "IMG_1.HEIC?size=$size")" = "200 image/jpeg" ] || fail "$size: $(<answer)"
done
ok "a HEIC photo gets both thumbnails after its upload"

env -i PATH=/nowhere CLUSTER_KEY="$key" NODE_ID=b DATA_DIR="$work/other" REPLICATION_FACTOR=1 SEEDS=127.0.0.1:4000 \
  HTTP_PORT=3001 GOSSIP_PORT=4001 TRANSFER_PORT=5001 "$built/kepler-node" >other.log 2>&1 &
url=http://127.0.0.1:3001
has_thumbnail() { [ "$(thumbnail "$1")" = "200 image/jpeg" ]; }
eventually has_thumbnail page.pdf
eventually has_thumbnail page.pdf
counted fetched 1 || fail "the other node's thumbnail is not cached"
echo '%PDF-1.4 damaged' | curl -fsS -o /dev/null --retry 20 -X PUT --data-binary @- $url/v1/files/damaged.pdf
is_damaged() { [[ $(thumbnail "$1") == 422* && $(<answer) == *'"damaged"'* ]]; }
eventually is_damaged damaged.pdf
eventually doctor_says 'b gets thumbnails of PDFs from another machine: pdftoppm is not installed'
doctor_says 'b makes no thumbnails of HEIC photos' || fail "$(doctor)"
ok "a node without the programs asks one that has them"
