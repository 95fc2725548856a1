#!/usr/bin/env bash
# A two-way sync sends small files in pages, and each file keeps its own outcome.
. "$(dirname "$0")/../../harness/shell/sync.sh"
member_cluster 1
start_gateway

# fill FOLDER COUNT TEXT: writes the files f0000, f0001 and so on. A sync sends the first 16 alone.
fill() { mkdir -p "$1" && seq --format "$3 %04g" "$2" | split --lines 1 --numeric-suffixes --suffix-length 4 - "$1/f"; }
# names PREFIX: the stored files.
names() { admin api "/v1/files?prefix=$1" | jq --raw-output '.files[] | select(.size > 0) | .name'; }
# has COUNT PREFIX
has() { [ "$(names "$2" | wc --lines)" = "$1" ]; }
# awaiting_page FOLDER: waits until only its paged files differ from the store, and prints the name of one.
awaiting_page() {
  eventually differs_in 8 "$1"
  differing "$1" | tail -n 1
}
differs_in() { kepler sync --quiet "$store" "$2.copy" && [ "$(differing "$2" | wc --lines)" = "$1" ]; }
differing() { for file in "$1"/f*; do cmp --silent "$file" "$1.copy/${file##*/}" || echo "${file##*/}"; done; }
# set_faults LINE...: in one step, since the proxy is reading them.
set_faults() { printf '%s\n' "$@" >faults.new && mv faults.new faults; }
# is_stored FOLDER: whether the store has the same.
is_stored() { kepler sync --quiet --delete "$store" "$1.copy" && agree "$1" "$1.copy"; }

store=kepler:shared/many
count=$(scaled 2000 500)
fill many "$count" new
before=$(metric requests_total)
once many
requests=$(($(metric requests_total) - before))
[ $requests -lt $((count / 4)) ] || fail "$count files took $requests requests"
is_stored many
ok "$count files take $requests requests"

# The first round creates the files, and the second replaces them.
store=kepler:shared/raced
for text in created replaced; do
  fill raced 24 $text
  set_faults 'hold POST /v1/pages'
  proxied once raced &
  sync=$!
  name=$(awaiting_page raced)
  ours=$(cat "raced/$name")
  echo "they $text it" | kepler put --quiet --force - "shared/raced/$name"
  : >faults
  wait $sync
  holds "raced/$name" "they $text it"
  holds raced/*conflict* "$ours"
  is_stored raced
  rm raced/*conflict*
done
ok 'a failed condition makes a conflict of that file only'

for status in 404 502 504; do
  store=kepler:shared/$status
  fill $status 24 text
  set_faults "$status POST /v1/pages"
  proxied once $status
  grep --quiet "POST /v1/pages.* $status " gateway.log
  has 24 shared/$status/
  is_stored $status
done
ok 'a refused page or a lost answer makes no conflict'

store=kepler:shared/lost
fill lost 24 ours
set_faults 'hold POST /v1/pages'
proxied once lost &
sync=$!
name=$(awaiting_page lost)
set_faults '504 POST /v1/pages' 'hold GET /v1/versions/'
eventually has 24 shared/lost/
echo theirs | kepler put --quiet --force - "shared/lost/$name"
: >faults
wait $sync
holds "lost/$name" theirs
is_stored lost
ok "the retry after a lost answer does not replace another client's save"

store=kepler:shared/quota
fill quota 100 text
fill quota/limited 1 'a text that is longer than the quota'
admin kepler quota shared/quota/limited 20B
refuses 'limited/f0000' once quota
grep --quiet 'quota of' said
has 100 shared/quota/
admin kepler quota shared/quota/limited 1MB
eventually once quota
is_stored quota
ok 'a quota refuses its own file only'

store=kepler:anna
fill club 1 hers
kepler put --quiet club/f0000 anna/open/
kepler put --quiet club/f0000 anna/shown/
ben_key=$(new_member ben)
ben() { KEPLER_TOKEN=$ben_key "$@"; }
kepler access anna/open/ --write ben
kepler access anna/shown/ --read ben
ben once share
fill share/open 100 his
echo his >share/shown/note
before=$(metric 'requests_total.*PUT.*4xx')
ben refuses shown/note once share
[ "$(metric 'requests_total.*PUT.*4xx')" = "$before" ] || fail 'the file was not in a page'
has 100 anna/open/
has 1 anna/shown/
holds share/shown/note his
ok 'a read-only share refuses its own file only'

store=kepler:shared/moved
fill moved/old 1 text
once moved
fill moved/old 150 text
set_faults 'hold POST /v1/pages'
proxied follow moved
eventually has 17 shared/moved/old/
mv moved/old moved/new
eventually kepler stat shared/moved/new/f0000
: >faults
eventually has 150 shared/moved/new/
eventually has 0 shared/moved/old/
eventually says moved 'up to date'
is_stored moved
[ ! -e moved/old ]
ok 'pages that are under way leave nothing behind when their folder is renamed'
