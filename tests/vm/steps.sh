# shellcheck shell=bash
# What tests/vm/run does inside the virtual machine. The argument names a function.
set -euxo pipefail

settings=/etc/kepler/kepler.env
chunks="/mnt/Anna's disk"

# The deadline only ends a test that hangs.
eventually() {
  local deadline=$((SECONDS + 600))
  until "$@"; do
    [ $SECONDS -lt $deadline ]
    sleep 3
  done
}

# prints PATTERN COMMAND...
prints() { [[ $("${@:2}" 2>&1) =~ $1 ]]; }

# add_mount SOURCE FOLDER TYPE OPTIONS
add_mount() {
  mkdir -p "$2"
  echo "$1 ${2// /\\040} $3 $4 0 0" >>/etc/fstab
  mount "$2"
}

# unplug LABEL
unplug() {
  local device
  device=$(realpath "/dev/disk/by-label/$1")
  basename "$(realpath "/sys/block/${device##*/}/device")" >"$1.slot"
  cat "$1.slot" >/sys/bus/virtio/drivers/virtio_blk/unbind
  eventually prints inactive systemctl is-active "/dev/disk/by-label/$1"
}

# plug LABEL
plug() {
  cat "$1.slot" >/sys/bus/virtio/drivers/virtio_blk/bind
  eventually systemctl is-active "/dev/disk/by-label/$1"
}

node_pid() { systemctl show --value --property MainPID kepler-node; }
node_environment() { tr '\0' '\n' <"/proc/$(node_pid)/environ"; }
await_node() { eventually prints '"ready":true' kepler cluster status --json; }
await_jobs() { eventually prints 'No jobs' systemctl list-jobs; }
await_chunk_disk() { eventually prints "$chunks +[0-9a-f]+ +($1) " kepler disk list; }

# store NAME
store() {
  head -c 300K /dev/urandom >"files/$1"
  kepler put --quiet "files/$1" "files/$1"
}

check_files() {
  rm -rf copy
  kepler get --quiet --recursive files copy
  diff -r files copy
}

install_old() {
  await_jobs
  add_mount "UUID=$(blkid -o value -s UUID /dev/disk/by-label/data)" /var/lib/kepler ext4 nofail
  add_mount LABEL=usb '/mnt/usb disk' ext4 nofail
  dpkg --install old.deb
  install -d -o kepler -g kepler '/mnt/usb disk/kepler'
  # systemd has rules of its own for these lines.
  cat >$settings <<'END'
BACKUP_DIRS=/mnt/usb\ disk/kepler
export HISTORY_DAYS=1
END
  kepler init --set MIN_FREE_MB=64 --set HTTP_BIND_ADDR=0.0.0.0
  await_node
  mkdir files
  echo small >files/small
  kepler put --quiet files/small files/small
  store old
  kepler user add anna --quota 1GB
  kepler user add ben --admin
  echo 'the password of the backup' >password
  kepler backup add usb 'nas:/mnt/usb disk/kepler' --password-file password
  kepler backup run usb --wait
  add_mount kepler:files /mnt/store fuse.kepler _netdev,nofail,allow_other
}

upgrade() {
  cp $settings settings.old
  dpkg --install new.deb
  await_node
  [ "/proc/$(node_pid)/exe" -ef /usr/bin/kepler-node ]
  cmp $settings settings.old
  prints 'BACKUP_DIRS=/mnt/usb disk/kepler' node_environment
  [[ $(node_environment) != *HISTORY_DAYS* ]]
  check_files
  prints 'anna.*ben' kepler user list
}

unplug_data_disk() {
  local pid
  store before-unplugging
  unplug data
  eventually prints 'inactive|failed' systemctl is-active kepler-node
  plug data
  await_node
  store between

  # This time the disk is back before the node has ended, and an open folder keeps the dead mount.
  await_jobs
  pid=$(node_pid)
  exec 3</var/lib/kepler
  mkdir -p /sys/fs/cgroup/frozen
  echo 1 >/sys/fs/cgroup/frozen/cgroup.freeze
  echo "$pid" >/sys/fs/cgroup/frozen/cgroup.procs
  unplug data
  plug data
  echo 0 >/sys/fs/cgroup/frozen/cgroup.freeze
  eventually test ! -e "/proc/$pid"
  await_node
  store after-unplugging
  check_files
}

refuse_folders() {
  mkdir -p /home/disk /srv/private/disk /srv/used/photos
  chmod 700 /srv/private
  ln -sfn /home/disk /srv/link
  prints 'below /home' kepler init --set BACKUP_DIRS=/home/disk
  prints 'below /home' kepler init --set CHUNK_DIRS=/srv/link
  prints 'cannot enter /srv/private' kepler init --set BACKUP_DIRS=/srv/private/disk
  prints 'cannot write' kepler init --set CHUNK_DIRS=/srv/used
  prints 'does not exist' kepler init --set CHUNK_DIRS=/mnt/absent
  cmp $settings settings.old
}

add_disks() {
  add_mount LABEL=chunks "$chunks" ext4 nofail
  add_mount LABEL=spare /mnt/spare ext4 nofail
  # The check follows the administrator's changes to the sandbox.
  mkdir -p /etc/systemd/system/kepler-node.service.d
  printf '[Service]\nProtectHome=no\n' >/etc/systemd/system/kepler-node.service.d/override.conf
  systemctl daemon-reload
  kepler init --set "CHUNK_DIRS=$chunks" --set 'BACKUP_DIRS=/mnt/usb disk/kepler,/mnt/spare/kepler,/home/disk' --set HTTP_PORT=443
  await_chunk_disk ok
  nsenter --mount --target "$(node_pid)" setpriv --reuid kepler touch /mnt/spare/kepler/file /home/disk/file
  until prints . find "$chunks/chunks" -type f; do store "spread-$RANDOM$RANDOM"; done
}

edit_settings() {
  sed -i '1i\\xef\xbb\xbfCAPACITY=3GB\r\nZONE="attic" # upstairs' $settings
  systemctl restart kepler-node
  prints $'CAPACITY=3GB\nZONE=attic\n' node_environment
  await_node
}

after_reboot() {
  await_jobs
  await_node
  await_chunk_disk ok
  prints running systemctl is-system-running
  prints kepler-node.service systemctl show --property After mnt-store.mount
  prints 'Unmounted mnt-store.*Stopping kepler-node' journalctl --boot -1 --unit mnt-store.mount --unit kepler-node _PID=1
  diff -r files /mnt/store
  prints 'anna.*ben' kepler user list
}

unplug_other_disks() {
  local pid
  pid=$(node_pid)
  unplug chunks
  unplug usb
  await_chunk_disk 'missing|failed|read-only'
  store without-disk
  plug chunks
  plug usb
  await_jobs
  await_chunk_disk ok
  eventually kepler verify --all
  check_files
  kepler backup run usb --wait
  kepler backup check usb
  [ "$(node_pid)" = "$pid" ]
}

stay_stopped() {
  kepler stop
  unplug data
  plug data
  await_jobs
  prints inactive systemctl is-active kepler-node
  kepler start
  await_node
  check_files
}

"$1"
