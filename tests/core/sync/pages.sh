#!/usr/bin/env bash
# Pages of small files: the route, and the commands that use it.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
start_gateway
admin kepler quota shared/limited 1000B
python3 "$root/tests/core/sync/pages.py" "$(cat n1.pid)"
ok 'each file of a page has its own outcome, and pages are limited'

# Of these, a command sends 16 alone.
mkdir -p tree/z-folder
seq 24 | split --lines 1 - tree/x
: >tree/z-empty
ln -s xaa tree/z-link
chmod 600 tree/xax

# stored FOLDER: whether the store has the tree under this name.
stored() { kepler sync --quiet "$store/$1" "$1" && diff <(describe tree) <(describe "$1"); }

# puts COUNT COMMAND...: the command sends so many files alone.
puts() {
  local before after
  before=$(metric 'requests_total.*PUT')
  "${@:2}"
  after=$(metric 'requests_total.*PUT')
  [ $((after - before)) = "$1" ] || fail "${*:2} sent $((after - before)) PUTs"
}

puts 16 kepler sync --quiet tree "$store/synced"
stored synced
mkdir larger
head -c $((40 * 65536)) /dev/urandom | split --bytes 65536 - larger/x
puts 16 kepler put --quiet --recursive larger shared/put
kepler get --quiet --recursive shared/put fetched
agree larger fetched
puts 16 kepler put --quiet --no-clobber tree/x* shared/put/
kepler cat shared/put/xax | cmp - larger/xax
ok 'sync and put send pages, with the attributes and the condition of each file'

# Alone, an empty file has a chunked body, which the proxy cannot pass on.
rm tree/z-empty
for status in 404 429 502 504; do
  echo "$status POST /v1/pages" >faults
  proxied kepler sync --quiet tree "$store/$status"
  grep -q "POST /v1/pages.* $status " gateway.log
  stored $status
done
ok 'files go alone if their page is refused or its answer is lost'

printf '%s\n' '504 POST /v1/pages' 'hold HEAD /v1/files/shared/raced/x' >faults
proxied refuses 'another client has written' kepler put --force tree/x* shared/raced/ &
upload=$!
has_all() { api '/v1/files?prefix=shared/raced/x' | jq --exit-status '.files | length == 24'; }
eventually has_all
mkdir theirs
seq 101 124 | split --lines 1 - theirs/x
kepler put --quiet --force theirs/x* shared/raced/
: >faults
wait $upload
kepler get --quiet --recursive shared/raced raced
agree theirs raced
ok "the retries of a page do not replace another client's files"
