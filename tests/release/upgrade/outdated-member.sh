#!/usr/bin/env bash
# A member that returns to an upgraded cluster with 0.5.0 is fenced, deletes nothing, and is whole after its own upgrade.
# KEPLER_OUTDATED_RELEASE may name the node of that release.
set -euo pipefail
# The test runner allows no network, so `FULL=1 tests/tools/install` fetches the crates of that release.
if [ -z "${KEPLER_OUTDATED_RELEASE:-}" ]; then
  checkout=$(git -C "$(dirname "$0")" rev-parse --show-toplevel)
  previous=$checkout/target/previous/bbb02205
  mkdir -p "$previous/source"
  git -C "$checkout" archive bbb02205 | tar -x -C "$previous/source"
  (cd "$previous/source" && cargo build --locked --bin kepler-node --target-dir "$previous/target")
  export KEPLER_OUTDATED_RELEASE=$previous/target/debug/kepler-node
fi
. "$(dirname "$0")/../../harness/shell/nodes.sh"
demand sqlite3
export CHUNK_SIZE_MB=1 HISTORY_DAYS=0 GC_GRACE_SECS=1 HANDOFF_GRACE_SECS=1 INVENTORY_INTERVAL_SECS=2 SCRUB_INTERVAL_SECS=3
mkdir old files
ln -s "$KEPLER_OUTDATED_RELEASE" old/kepler-node

# old COMMAND...: the nodes that it starts are of that release.
old() { PATH=$work/old:$PATH "$@"; }

# on NUMBER COMMAND...: runs it against that node.
on() { KEPLER_URL=http://127.0.0.1:300$1 "${@:2}"; }

# request PATH CURL-FLAG...
request() { curl --fail-with-body --silent --show-error --oauth2-bearer "$api_token" "$KEPLER_URL/$1" "${@:2}"; }

stop() {
  for number; do
    kill "$(<"n$number.pid")"
    wait "$(<"n$number.pid")"
  done
}

# write NAME CURL-FLAG...: new content, in the folder `files` here and in the store. Each chunk gets a file of its own.
write() {
  head -c 1300000 /dev/urandom >"files/$1"
  request "v1/files/files/$1" --upload-file "files/$1" "${@:2}" >/dev/null
}

# change ROUND: adds, overwrites, moves and deletes a file.
change() {
  on 1 write "added-$1"
  on 2 write "overwritten-$1"
  on 1 kepler mv "files/moving-$1" "files/moved-$1"
  mv "files/moving-$1" "files/moved-$1"
  on 2 kepler rm "files/deleted-$1"
  rm "files/deleted-$1"
}

serves_all_files() {
  rm -rf back
  kepler get --quiet --recursive files back
  diff --recursive files back
}

# The chunk files of the third node, and its versions of the files. It must be stopped.
holdings() {
  find kepler-data/n3/chunks -type f -size +64k -exec cksum {} + | sort
  sqlite3 kepler-data/n3/kepler.db "SELECT name, owner_node, sequence, deleted FROM files WHERE name GLOB 'files/*' ORDER BY 1, 2, 3"
}

scrubs() { request metrics | awk '$1 == "kepler_scrub_passes_total" { print $2 }'; }

# has_scrubbed COUNT
has_scrubbed() { [ "$(scrubs)" -ge "$1" ]; }

is_healthy() { request v1/health | jq --exit-status '.status == "ok"'; }

# Without connections, the old node does not get ready, so it stays "joining".
hears_old_node() {
  request v1/cluster |
    jq --exit-status '(.roster.members | length == 3) and any(.members[]; .id == "n3" and (.status | IN("joining", "alive")))'
}

asks_for_upgrade() {
  request v1/health | jq --exit-status '.problems[] | select(.kind == "member-away" and .subject == "n3")
    | (.text | contains("0.5.0") and contains("too old")) and (.remedy | startswith("Upgrade"))'
}

CLUSTER_KEY=$(kepler key generate)
export CLUSTER_KEY
for number in 1 2 3; do old start $number; done
eventually is_healthy
for name in kept {overwritten,moving,deleted}-{1,2}; do write "$name" --url-query durability=all; done
stop 3 2 1
holdings >before

start 1 2
eventually kepler put --force password password
change 1
START_PROBE=healthz old start 3
eventually hears_old_node
change 2
for number in 1 2; do on $number serves_all_files; done
ok 'the upgraded nodes take writes and serve reads, before and after the old one returns'

# The scrubs measure the old node's running time. Ten of them outlast its grace periods and many rounds of anti-entropy.
on 3 eventually has_scrubbed $(($(on 3 scrubs) + 10))
on 3 refuses '"status":503' request v1/files/through-the-old-node --upload-file password
for number in 1 2; do
  on $number eventually hears_old_node
  on $number eventually asks_for_upgrade
done
ok 'the old node stays a member, acknowledges no write, and health says to upgrade it'

stop 3
holdings | diff before -
ok 'the old node has received nothing and deleted nothing'

start 3
for number in 1 2 3; do on $number eventually is_healthy; done
eventually kepler verify --all
on 3 serves_all_files
crash 1 2
for file in files/*; do on 3 request "v1/files/$file" | cmp - "$file"; done
ok 'after its upgrade, the cluster is healthy and the node has every file'
