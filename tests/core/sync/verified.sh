#!/usr/bin/env bash
# Downloads with a key for one folder are verified, however the file was cut into chunks.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand python3
cluster 1
key=$(key_for shared/)
python3 "$root/tests/harness/servers/damaging_proxy.py" 2>proxy.log &
eventually curl --fail --silent http://127.0.0.1:3100/none/readyz

# through FAULTS ARGUMENT...: runs kepler with the key, behind the proxy.
through() { KEPLER_URL=http://127.0.0.1:3100/$1 KEPLER_TOKEN=$key kepler "${@:2}"; }

# head_of NAME FIELD
head_of() { kepler stat "$1" --json | jq --raw-output ".versions[0].$2"; }

# post PATH: sends the JSON on standard input.
post() { api "$1" --header 'Content-Type: application/json' --data @-; }

# compose NAME JQ-PIECES
compose() { jq --null-input "{to: \"$1\", pieces: [$2]}" | post /v1/compose >/dev/null; }

head -c 1400K /dev/urandom >even
kepler put even shared/film --quiet
even_version=$(head_of shared/film version)
even_cid=$(head_of shared/film cid)
upload=/v1/uploads/$(post /v1/uploads <<<'{"name": "shared/film"}' | jq --raw-output .id)
for part in 1 2; do api "$upload/$part" --upload-file even >/dev/null; done
post "$upload/complete" <<<'{"parts": 2}' >/dev/null
cat even even >uneven
uneven_version=$(head_of shared/film version)
uneven_cid=$(head_of shared/film cid)
[ "$(head_of shared/film chunks)" = 4 ] || fail 'the file is cut evenly'

mkdir got
refuses 'invalid response' through content get shared/film got/film
refuses 'invalid response' through content get -r shared got/tree
refuses 'invalid response' through content sync $store got/one-way
refuses 'invalid response' through content sync --two-way got/two-way $store
if through content cat shared/film >printed 2>said; then fail 'cat succeeded'; fi
cmp printed <(head -c 2424K uneven)
# This one resumes.
refuses 'invalid response' through content get shared/film got/film
[ -z "$(find got -name film)" ] || fail 'a damaged file got its name'
transfers_under 400000 through none get shared/film got/film --cid "$uneven_cid" --quiet
cmp uneven got/film
ok "a flipped bit is caught, and only its chunk is fetched again"
refuses 'invalid response' through manifest get shared/film film

refuses 'invalid response' through content get shared/film resumed
through rangeless get shared/film resumed --json | jq --exit-status '.resumed > 0' >/dev/null
cmp uneven resumed
through cut cat shared/film | cmp uneven
ok 'a download goes on behind a proxy that ignores Range, or that breaks responses off'

kepler put even shared/film --quiet
kepler rm shared/film >/dev/null
refuses 'invalid response' through content get shared/film film --version "$uneven_version"
through none get shared/film - --version "$uneven_version" --cid "$uneven_cid" | cmp uneven
through none get shared/film - --version "$even_version" --cid "$even_cid" | cmp even
ok 'past versions are verified'

refuses 'upgrade it' through old get shared/film film --version "$uneven_version"
[ ! -e film ] || fail 'a file without a manifest was saved'
ok 'a download fails if the node does not give the manifest'

# chunk CID QUERY
chunk() { KEPLER_TOKEN=$key api "/v1/chunks/$1?$2" --output /dev/null; }
kepler put even shared/film --quiet
compose private/film '{from: "shared/film"}, {text: "secret"}'
private_cid=$(head_of private/film cid)
chunk "$even_cid" file=shared/film
refuses 404 chunk "$private_cid" file=private/film
refuses 404 chunk "$private_cid" file=shared/film
refuses 404 chunk "$private_cid" "file=shared/film&version=$(head_of private/film version)"
refuses 404 chunk "$even_cid" 'file=shared/film&offset=18446744073709551615'
refuses 400 chunk "$even_cid" offset=0
ok 'a key gets only the manifests of files that it may read'

demand_device /dev/fuse
# Its manifest has two levels.
compose shared/long 'range(32) | {from: "shared/film", length: 1048576}'
compose shared/long '(range(32) | {from: "shared/long"}), {from: "shared/film"}'
for faults in none content; do
  mkdir "drive-$faults"
  XDG_CACHE_HOME=$work/cache-$faults through $faults mount $store "drive-$faults" --read-only
  if [[ $faults == content ]]; then
    refuses 'Input/output error' cp "drive-$faults/film" copied
  else
    tail -c 2424K "drive-$faults/long" | cmp <(head -c 1M even && cat even)
  fi
  umount "drive-$faults"
done
ok 'a mount verifies sequential reads'
