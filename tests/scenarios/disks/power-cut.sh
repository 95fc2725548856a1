#!/usr/bin/env bash
# A node on ext4 loses nothing in a power cut: during a migration, under writes, and while small chunks move.
. "$(dirname "$0")/../../harness/shell/disks.sh"
demand_root 'loop devices'
demand_device /dev/loop-control
demand mkfs.ext4 python3 strace
for name in system disk; do
  truncate --size 160M $name.img
  mkfs.ext4 -q -b 4096 -m 0 -E lazy_itable_init=0 $name.img
done

# The journals are committed only on request, and renaming a file does not write it.
plug_in() { for name in system disk; do mount -o loop,commit=3600,noauto_da_alloc $name.img $name || return; done; }
plug_in || skip 'loop devices'

# save STATE: keeps what has reached the devices, without the page cache.
save() { for name in system disk; do cp --sparse=always $name.img "$name.$1"; done; }

# return_to STATE
return_to() {
  umount system disk
  for name in system disk; do cp --sparse=always --remove-destination "$name.$1" $name.img; done
  plug_in
}

cut_power() {
  echo unsynced | tee system/witness >disk/witness
  save survived
  return_to survived
  if [ -s system/witness ] || [ -s disk/witness ]; then fail 'the power cut has kept an unsynced write'; fi
}

# doom CALL NUMBER PATH: starts a node that is killed when one of its threads begins that call on PATH for that time.
doom() {
  NODE_ID=node-a API_TOKEN=$api_token HTTP_PORT=3001 GOSSIP_PORT=4001 TRANSFER_PORT=5001 \
    timeout 600 strace -f -o calls -P "$work/$3" -e "trace=$1" -e "inject=$1:signal=KILL:when=$2" kepler-node >>n1.log 2>&1 &
  doomed=$!
}

await_cut() {
  local status=0
  wait "$doomed" 2>/dev/null || status=$?
  [ $status = 137 ] || fail "the node ended with $status before the cut: $(tail -n 5 n1.log)"
  cut_power
}

# The schema of the database, which must be intact. The node's own files are left for it to recover.
schema() {
  rm -f kepler.db*
  cp system/node/kepler.db* .
  python3 -c 'import sqlite3
db = sqlite3.connect("kepler.db")
assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
print(*db.execute("PRAGMA user_version").fetchone())'
}

# Starts on what is left, which must need no rescue.
recover() {
  start 1
  if compgen -G 'system/node/kepler.db.damaged*'; then fail 'the database was damaged'; fi
}

# upgrade_with_cuts ARCHIVE SCHEMA
upgrade_with_cuts() {
  rm -rf system/node
  mkdir -m 700 system/node
  tar --no-same-owner -xzf "$root/tests/vectors/$1.tar.gz" -C system/node
  sync -f system
  save released
  schemas=()
  for ((flush = 1; ; flush++)); do
    return_to released
    doom fdatasync $flush system/node/kepler.db-wal
    await_cut
    schemas+=("$(schema)")
    recover
    for file in folder/small:100 folder/über:20000 large:300000 'two chunks:1048676'; do
      kepler get "${file%:*}" - | cmp - <(yes "${file%:*}" | head -c "${file#*:}")
    done
    crash 1
    [ "${schemas[-1]}" != "$(schema)" ] || break
  done
  [ "${schemas[0]}" = "$2" ]
  [ "${schemas[-2]}" = "$2" ] || fail "a power cut left a schema between two releases: ${schemas[*]}"
  ok "a power cut at each flush of the migration, which left the schemas ${schemas[*]}"
}

if [ "$(scaled all some)" = all ]; then
  upgrade_with_cuts data-1 5
  upgrade_with_cuts data-2 12
  upgrade_with_cuts data-3 15
  upgrade_with_cuts data-4 17
fi
upgrade_with_cuts data-5 21
upgrade_with_cuts data-8 22

# keep_writing NAME: saves files of all kinds. One enters the folder `acknowledged` once the node has answered.
keep_writing() {
  local sizes=(300 9000 50000 90000) count
  for ((count = 0; ; count++)); do
    head -c "${sizes[count % 4]}" /dev/urandom >"$1"
    curl --fail --silent --oauth2-bearer "$api_token" --upload-file "$1" "$KEPLER_URL/v1/files/saved/$1-$count" >/dev/null ||
      return 0
    mv "$1" "acknowledged/$1-$count"
  done
}

export CHUNK_DIRS=$work/disk DATABASE_COPY_INTERVAL_SECS=0
mkdir acknowledged
start 1
store_files row 50 15000
store_files packed 100 60000
crash 1
sync -f system disk
save filled
start 1
for round in $(seq "$(scaled 10 1)"); do
  for client in a b; do keep_writing "$client$round" & done
  eventually test -e "acknowledged/a$round-16"
  crash 1
  wait
  cut_power
  recover
  kepler get -r saved "saved$round" --quiet
  for file in acknowledged/*; do cmp "$file" "saved$round/${file#*/}"; done
done
crash 1
ok 'a power cut under writes'

# Before a new pack's name is durable, and when the space of its chunks is freed.
for moment in 'fsync 1 disk/sealed-packs' 'fallocate 1 system/node/packs/1024'; do
  return_to filled
  leave_free 40
  sync -f system
  # shellcheck disable=SC2086 # It is three arguments.
  doom $moment
  await_cut
  recover
  eventually has_made_way
  serves_files
  crash 1
done
ok 'a power cut while small chunks move to a chunk disk'

rm system/filler
sync -f system
doom fsync 1 disk/sealed-packs
eventually curl --fail --silent "$KEPLER_URL/readyz"
kepler disk drain "$work/disk" >/dev/null 2>&1 &
await_cut
DATABASE_COPY_INTERVAL_SECS=1 recover
kepler disk drain --cancel "$work/disk" >/dev/null
serves_files
ok 'a power cut when a drain has deleted a pack'

eventually grep 'copied the database' n1.log
crash 1
cut_power
exports_files disk
ok 'a power cut after a database copy, with the loss of the system disk'
