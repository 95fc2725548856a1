#!/usr/bin/env bash
# A power cut undoes nothing that a sync has reported as done, so the next sync spreads no damage.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand_root 'loop devices'
demand_device /dev/loop-control
demand mkfs.ext4 python3
cluster 1
truncate --size 32M image
mkfs.ext4 -q -b 4096 image
mkdir disk desktop
# The journal is committed only on request, however slow this machine is. As on other file systems, closing or
# renaming a file does not write it.
plug_in() { mount -o loop,commit=3600,noauto_da_alloc image disk; }
plug_in || skip 'loop devices'

# Only what has reached the device survives.
cut_power() {
  cp image survived
  umount disk
  mv survived image
  plug_in
}

# photos FOLDER COUNT
photos() {
  mkdir -p "$1"
  for number in $(seq "$2"); do head -c 5000 /dev/urandom >"$1/$number.jpg"; done
}

# survives WHAT: synchronizes the laptop and cuts its power. The next sync must change nothing on either machine.
survives() {
  once disk/laptop desktop
  describe desktop | grep -vF .kepler >before
  cut_power
  once disk/laptop desktop
  describe desktop | grep -vF .kepler | diff before -
  agree disk/laptop desktop
  ok "a power cut after $1"
}

photos disk/laptop/few/inner 3
survives 'sending a few files'
photos disk/laptop/many 34
survives 'sending more files than are flushed one by one'

echo edited | dd of=disk/laptop/many/1.jpg conv=notrunc status=none
mv disk/laptop/few disk/laptop/renamed
rm disk/laptop/many/2.jpg
mkdir disk/laptop/empty
ln -s nowhere disk/laptop/link
survives 'sending an edit, a rename, a delete, a folder and a link'

photos desktop/equal 2
once desktop
cp -r desktop/equal disk/laptop/
survives 'finding files that the store has already'

photos desktop/received 2
mv desktop/many/3.jpg desktop/moved
rm desktop/many/4.jpg
chmod 600 desktop/many/5.jpg
once desktop
survives 'receiving changes'

cp desktop/many/6.jpg good
echo unseen >disk/laptop/many/6.jpg
head -c 5001 /dev/zero >disk/laptop/many/7.jpg
echo intact >disk/laptop/many/8.jpg
# This also commits the truncation of the first file, but not its new bytes.
sync disk/laptop/many/[78].jpg
cut_power
echo "btime $(date +%s)" >rebooted
mount --bind rebooted /proc/stat
refuses 'may have damaged 2 files' once disk/laptop
once desktop
cmp good desktop/many/6.jpg
holds desktop/many/8.jpg intact
kepler sync --resume keep disk/laptop
once disk/laptop desktop
cmp good disk/laptop/many/6.jpg
cmp desktop/many/7\ \(conflict* <(head -c 5001 /dev/zero)
: >disk/laptop/many/6.jpg
echo "btime $(date +%s)" >rebooted
refuses 'may have damaged 1 file' once disk/laptop
kepler sync --resume apply disk/laptop
once disk/laptop desktop
[ ! -s desktop/many/6.jpg ]
umount /proc/stat
ok 'a save that a power cut has damaged before any scan is sent only if the user says so'

cp desktop/many/9.jpg good
: >disk/laptop/many/9.jpg
sync disk/laptop/many/9.jpg
echo unseen >>disk/laptop/many/9.jpg
cut_power
refuses 'unplugged disk may have damaged 1 file' once disk/laptop
kepler sync --resume keep disk/laptop
once disk/laptop
cmp good disk/laptop/many/9.jpg
ok 'so is a save on a disk that was unplugged while the machine kept running'

cp -r desktop/equal disk/source
kepler sync disk/source kepler:one-way --quiet
cut_power
agree desktop/equal disk/source
ok 'a power cut after a one-way upload'

kepler get one-way/1.jpg disk/single --quiet
cut_power
cmp desktop/equal/1.jpg disk/single
ok 'a power cut after a get'

# interrupted FOLDER ARGUMENT...: cuts the power when a download into FOLDER has its small file, and not yet its large one.
interrupted() {
  KEPLER_URL=http://127.0.0.1:3100/stall kepler "${@:2}" "$1" --quiet &
  eventually test -e "$1/1.jpg"
  kill -KILL $!
  wait $! 2>/dev/null || true
  # As the journal's timer would, this commits the name without the data.
  sync "$1"
  cut_power
  cmp desktop/equal/1.jpg "$1/1.jpg"
  ok "a power cut during $2"
}
python3 "$root/tests/harness/servers/damaging_proxy.py" 2>proxy.log &
eventually curl --fail --silent http://127.0.0.1:3100/none/readyz
head -c 1M /dev/zero | kepler put - one-way/large --quiet
interrupted disk/pulled sync kepler:one-way
interrupted disk/got get -r one-way
