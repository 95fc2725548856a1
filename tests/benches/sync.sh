#!/usr/bin/env bash
# Compares two watched folders on one node with two Syncthing devices. Syncthing has its defaults, except that it
# contacts nothing but its peer.
# BENCH_SMALL (10000), BENCH_LARGE_MIB (2048), BENCH_RENAMED_MIB (10240), BENCH_FILES (100000) and BENCH_IDLE_SECS (300)
# set the sizes. BENCH_PARTS (save small large rename idle) selects rows; each starts both programs without state.
# BENCH_PROGRAMS=kepler leaves Syncthing out. The clients use a member's device key. Both programs verify what they
# fetch, and the large files are compared once the time is taken.
. "$(dirname "$0")/../harness/shell/sync.sh"
demand syncthing
small=${BENCH_SMALL:-10000} large=${BENCH_LARGE_MIB:-2048} renamed=${BENCH_RENAMED_MIB:-10240}
files=${BENCH_FILES:-100000} idle=${BENCH_IDLE_SECS:-300}
export TIMEFORMAT=%1R STNOUPGRADE=1 STGUIAPIKEY=bench
unset CHUNK_SIZE_MB

seconds() { { time "$@" >/dev/null 2>&3; } 3>&2 2>&1; }
await() { until "$@" >/dev/null 2>&1; do sleep 0.1; done; }
rest() { curl --silent --fail --header 'X-API-Key: bench' "${@:3}" "http://127.0.0.1:838$1/rest/$2"; }
names() { find "$1" -type f -printf '%P\n' | sort; }
# arrived FOLDER: both programs give a file its name only when it is complete.
arrived() {
  local expected
  expected=$(names "a/$1")
  until [ "$(names "b/$1" 2>/dev/null)" = "$expected" ]; do sleep 0.5; done
}
small_files() {
  for first in $(seq 1 100 "$2"); do
    mkdir -p "$1/$first"
    seq --format "$1 $first %g" 100 | split --lines 1 - "$1/$first/"
  done
}

kepler_start() { member_cluster 1; }
kepler_share() { for folder in a b; do follow $folder --quiet; done; }
kepler_bytes() { metric received_bytes; }
kepler_stop() { unfollow a b && crash 1; }

syncthing_start() {
  local folders=('' a b)
  for n in 1 2; do
    syncthing generate --home "st$n" >/dev/null 2>&1
    sed -Ei "s/(<(globalAnnounce|localAnnounce|relays|nat|crashReporting)Enabled>)true/\1false/; s/(<urAccepted>)0/\1-1/
      s|(<listenAddress>)[^<]*|\1tcp://127.0.0.1:2200$n|" "st$n/config.xml"
    STMONITORED=1 syncthing serve --home "st$n" --no-browser --gui-address "127.0.0.1:838$n" >"st$n.log" 2>&1 &
    echo $! >"${folders[n]}.pid"
    eventually rest $n system/status
    ids[n]=$(rest $n system/status | jq .myID)
  done
  for n in 1 2; do
    rest $n config/devices --json "{\"deviceID\": ${ids[3 - n]}, \"addresses\": [\"tcp://127.0.0.1:2200$((3 - n))\"]}"
  done
  eventually is_connected
}
is_connected() { rest 1 system/connections | jq --exit-status 'any(.connections[]; .connected)'; }
syncthing_share() {
  local folders=('' a b)
  for n in 1 2; do
    rest $n config/folders --json "{\"id\": \"f\", \"path\": \"$work/${folders[n]}\", \"devices\": [{\"deviceID\": ${ids[3 - n]}}]}"
  done
}
syncthing_bytes() { rest 1 system/connections | jq .total.outBytesTotal; }
syncthing_stop() { unfollow a b; }

first_sync() { "${program}_share" && arrived data; }
save() { echo "$1" >a/saved && await holds b/saved "$1"; }
sent() { echo "$((($("${program}_bytes") - before) / 1024)) KiB"; }

row() { printf '%s\t%s\n' "$1" "$2" | tee --append "$program.rows" >&2; }

measure_save() {
  "${program}_share"
  save first
  row 'a saved file arrives, median of 5' "$(for n in 1 2 3 4 5; do sleep 2 && seconds save $n; done | sort -n | sed -n 3p) s"
}

measure_small() {
  small_files a/data "$small"
  sync
  seconds first_sync >took
  row "first sync of $small small files" "$(cat took) s"
}

measure_large() {
  for n in 1 2; do head -c $((large / 2))M /dev/urandom >a/data/$n; done
  sync
  seconds first_sync >took
  agree a/data b/data
  row "first sync of $large MiB" "$(cat took) s"
  before=$("${program}_bytes")
  dd if=/dev/urandom of=a/data/1 bs=1M count=1 seek=1 conv=notrunc status=none
  await cmp --bytes 2M a/data/1 b/data/1
  row "sent for 1 MiB changed in $((large / 2)) MiB" "$(sent)"
}

measure_rename() {
  head -c "${renamed}M" /dev/urandom | split --bytes 64M - a/data/
  first_sync
  before=$("${program}_bytes")
  mv a/data a/new
  arrived new
  row "sent for a renamed folder of $renamed MiB" "$(sent)"
}

measure_idle() {
  local requests=
  small_files a/data "$files"
  first_sync
  sleep 40
  [ "$program" != kepler ] || before=$(metric requests_total)
  sleep "$idle"
  [ "$program" != kepler ] || requests=", $((($(metric requests_total) - before - 1) / 2)) requests"
  resident=$(awk '/VmRSS/ {print int($2 / 1024)}' "/proc/$(cat a.pid)/status" "/proc/$(cat b.pid)/status" | sort -n | tail -1)
  row "one client, $files files, idle for $idle s" "$resident MiB$requests"
}

touch syncthing.rows
for part in ${BENCH_PARTS:-save small large rename idle}; do
  for program in ${BENCH_PROGRAMS:-kepler syncthing}; do
    mkdir -p a/data b
    "${program}_start"
    "measure_$part"
    "${program}_stop"
    rm -rf a b kepler-data st1 st2 state
  done
done
printf '\n%s\n%s\n' "| | kepler sync --two-way | $(syncthing --version | cut -d' ' -f1,2) |" '| --- | ---: | ---: |'
cut -f2 syncthing.rows | paste kepler.rows - | sed 's/\t/ | /g; s/.*/| & |/'
