#!/usr/bin/env bash
# Compares two watched folders on one node with two Syncthing devices. Syncthing has its defaults, except that it
# contacts nothing but its peer.
# BENCH_SMALL (10000), BENCH_LARGE_MIB (2048), BENCH_RENAMED_MIB (10240), BENCH_FILES (100000) and BENCH_IDLE_SECS (300)
# set the sizes.
. "$(dirname "$0")/../sync/lib.sh"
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
  mkdir "$1"
  for first in $(seq 1 100 "$2"); do
    mkdir -p "$1/$first" && seq --format "$1 $first %g" 100 | split --lines 1 - "$1/$first/"
  done
}

kepler_start() { cluster 1 && follow a --quiet && follow b --quiet; }
kepler_nudge() { :; }
kepler_bytes() { metric received_bytes; }
kepler_stop() { unfollow a b && crash 1; }

syncthing_start() {
  local ids=() folders=('' a b)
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
    rest $n config/folders --json "{\"id\": \"f\", \"path\": \"$work/${folders[n]}\", \"devices\": [{\"deviceID\": ${ids[3 - n]}}]}"
  done
}
# A first sync does not wait for the watcher's delay.
syncthing_nudge() { rest 1 'db/scan?folder=f' --request POST; }
syncthing_bytes() { rest 1 system/connections | jq .total.outBytesTotal; }
syncthing_stop() { unfollow a b; }

add() { mv "$1" a/ && "${program}_nudge" && arrived "$1"; }
save() { echo "$1" >a/saved && await holds b/saved "$1"; }
sent() { echo "$((($("${program}_bytes") - before) / 1024)) KiB"; }

# Prints one line for each row of the table.
measure() {
  mkdir a b large
  "${program}_start"
  save first
  echo "$(for n in 1 2 3 4 5; do sleep 2 && seconds save $n; done | sort -n | sed -n 3p) s"
  small_files small "$small"
  echo "$(seconds add small) s"
  for n in 1 2; do head -c $((large / 2))M /dev/urandom >large/$n; done
  echo "$(seconds add large) s"
  before=$("${program}_bytes")
  dd if=/dev/urandom of=a/large/1 bs=1M count=1 seek=1 conv=notrunc status=none
  await cmp --bytes 2M a/large/1 b/large/1
  sent
  mkdir old && head -c "${renamed}M" /dev/urandom | split --bytes 64M - old/ && add old
  before=$("${program}_bytes")
  mv a/old a/new && arrived new
  sent
  small_files more $((files - small)) && add more
  sleep 10
  requests=
  [ "$program" != kepler ] || before=$(metric requests_total)
  sleep "$idle"
  [ "$program" != kepler ] || requests=", $((($(metric requests_total) - before - 1) / 2)) requests"
  echo "$(awk '/VmRSS/ {print int($2 / 1024)}' "/proc/$(cat a.pid)/status") MiB$requests"
  "${program}_stop"
  rm -rf a b kepler-data
}

for program in kepler syncthing; do measure >"$program.rows"; done
printf '\n%s\n%s\n' '| | kepler sync --two-way | Syncthing |' '| --- | ---: | ---: |'
printf '%s\n' 'a saved file arrives, median of 5' "first sync of $small small files" "first sync of $large MiB" \
  "sent for 1 MiB changed in $((large / 2)) MiB" "sent for a renamed folder of $renamed MiB" "one client, $files files, idle for $idle s" |
  paste - kepler.rows syncthing.rows | sed 's/\t/ | /g; s/.*/| & |/'
