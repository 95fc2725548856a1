# shellcheck shell=bash
# What tests/release/vm/run does inside the virtual machine. The argument names a function.
set -euxo pipefail

settings=/etc/kepler/kepler.env
chunks="/mnt/Anna's disk"
url=http://127.0.0.1:3000
password='correct horse battery'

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

# check_folder STORED LOCAL
check_folder() {
  rm -rf copy
  kepler get --quiet --recursive "$1" copy
  diff -r "$2" copy
}

check_files() { check_folder files files; }

# on_device DEVICE ARGUMENT...: runs kepler with the login that this device has saved.
on_device() { XDG_CONFIG_HOME=$PWD/$1 kepler "${@:2}"; }

# sign_in DEVICE URL
sign_in() { on_device "$1" login "$2" --user anna <<<"$password"; }

# post PATH JSON [CURL-FLAG...]
post() { curl --fail-with-body --silent --show-error "$url/v1/$1" --json "$2" "${@:3}"; }

# field NAME: prints that text of the JSON on standard input.
field() { grep -oP "\"$1\":\"\K[^\"]+"; }

# add_user NAME FLAG...: chooses the password, and prints the device key.
add_user() {
  local code
  code=$(kepler user add "$@" | grep -m 1 -oP '#welcome=\K[^&]+')
  post sessions "{\"user\": \"$1\", \"password\": \"$password\", \"code\": \"$code\"}" | field token
}

# enrol KEY: turns the second factor of that device's user on.
enrol() {
  local code
  post second-factor/seed '' --oauth2-bearer "$1" | field secret >seed
  code=$(oathtool --totp --base32 "$(<seed)")
  post second-factor/enable "{\"password\": \"$password\", \"secret\": \"$(<seed)\", \"otp\": \"$code\"}" --oauth2-bearer "$1" |
    grep -oP '"codes":\["\K[^"]+' >recovery-code
}

# sign_in_ben URL [CODE]
sign_in_ben() { printf '%s\n' "$password" "${@:2}" | on_device bens-laptop login "$1" --user ben; }

install_old() {
  await_jobs
  add_mount "UUID=$(blkid -o value -s UUID /dev/disk/by-label/data)" /var/lib/kepler ext4 nofail
  add_mount LABEL=usb '/mnt/usb disk' ext4 nofail
  dpkg --install old.deb
  install -d -o kepler -g kepler '/mnt/usb disk/kepler'
  # These lines follow systemd's rules, which ignore the second.
  cat >$settings <<'END'
BACKUP_DIRS=/mnt/usb\ disk/kepler
export HISTORY_DAYS=1
END
  kepler init --set MIN_FREE_MB=64 --set HTTP_BIND_ADDR=0.0.0.0
  await_node
}

fill_old() {
  mkdir files
  echo small >files/small
  kepler put --quiet files/small files/small
  store old
  add_user anna --quota 1GB
  sign_in laptop $url
  add_user ben --admin >bens-key
  enrol "$(<bens-key)"
  echo 'the password of the backup' >password
  kepler backup add usb 'nas:/mnt/usb disk/kepler' --password-file password
  kepler backup run usb --wait
  cp -r '/mnt/usb disk/kepler' old-backup
  add_mount kepler:files /mnt/store fuse.kepler _netdev,nofail,allow_other
}

# new_link NAME...: prints the token of a link that anna makes.
new_link() {
  on_device laptop share --json "$@" >link.json
  echo "$(field id <link.json).$(field secret <link.json)"
}

# status_by LINK NAME: the HTTP status of a download with the token in that file.
status_by() { curl --silent --output /dev/null --write-out '%{http_code}' --oauth2-bearer "$(<"$1")" "$url/v1/files/$2"; }

share_files() {
  local name
  for name in one two private; do on_device laptop put --quiet - "anna/$name" <<<"$name"; done
  new_link anna/one >file.link
  new_link anna/one anna/two >selection.link
  new_link anna/two >revoked.link
  on_device laptop key revoke "$(field id <link.json)"
}

check_links() {
  [ "$(status_by file.link anna/one) $(status_by selection.link anna/two)" = '200 200' ]
  [ "$(status_by file.link anna/two) $(status_by revoked.link anna/two)" = '404 401' ]
  on_device laptop rm anna/one anna/two
  [[ $(status_by selection.link anna/private) == 4?? ]]
}

# A sync that lost its state would bring the deleted files back, make conflicts of the edits, and upload `private`.
leave_changes_pending() {
  local name
  mkdir documents
  for name in unchanged private edited-{here,there,twice} deleted-{here,there}; do echo "$name" >"documents/$name"; done
  on_device laptop sync --two-way documents kepler:anna/documents --exclude /private

  echo here | tee documents/{new-here,edited-here,edited-twice}
  rm documents/deleted-here
  for name in new-there edited-there edited-twice; do kepler put --quiet - "anna/documents/$name" <<<there; done
  kepler rm anna/documents/deleted-there
}

# exchange NAME: saves a file on each side of the running sync, and waits until the other side has it.
exchange() {
  echo here >"notes/$1-here"
  kepler put --quiet - "anna/notes/$1-there" <<<there
  eventually prints '^here$' kepler cat "anna/notes/$1-here"
  eventually grep there "notes/$1-there"
}

# systemd does not restart it.
start_sync() {
  mkdir notes
  systemd-run --unit running-sync --setenv HOME --setenv "XDG_CONFIG_HOME=$PWD/laptop" \
    kepler sync --two-way "$PWD/notes" kepler:anna/notes --watch
  exchange before
}

check_running_sync() {
  prints deleted readlink "/proc/$(systemctl show --value --property MainPID running-sync)/exe"
  exchange after
  systemctl restart running-sync
  exchange restarted
  systemctl stop running-sync
  [ "$(kepler ls anna/notes/ | wc -l)" = 6 ]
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
  diff -r files /mnt/store
  prints 'anna.*ben' kepler user list
}

check_logins() {
  local device
  sign_in phone $url
  for device in laptop phone; do
    [ "$(on_device $device cat anna/documents/unchanged)" = unchanged ]
    # A command that fell back on root's token would get the file.
    prints 'there is no file' on_device $device cat files/small
  done
}

check_second_factor() {
  prints 'on the line after the password' sign_in_ben $url
  sign_in_ben $url "$(oathtool --totp --base32 --now '30 seconds' "$(<seed)")"
  sign_in_ben $url "$(<recovery-code)"
  prints 'already used' sign_in_ben $url "$(<recovery-code)"
}

merge_pending_changes() {
  local conflict
  on_device laptop sync --two-way documents
  conflict=$(basename documents/'edited-twice (conflict '*)
  mkdir merged
  echo unchanged >merged/unchanged
  echo here | tee merged/{new-here,edited-here,"$conflict"}
  echo there | tee merged/{new-there,edited-there,edited-twice}
  check_folder anna/documents merged
  echo private >merged/private
  diff -r --exclude .kepler merged documents
}

restore_old_backup() {
  kepler backup restore usb files --to restored
  check_folder restored files

  # An empty cluster has to read every chunk from the backup.
  export KEPLER_URL=http://127.0.0.1:3001 KEPLER_TOKEN=the-token-of-the-empty-cluster
  systemd-run --unit empty-cluster env NODE_ID=empty DATA_DIR="$PWD/empty" BACKUP_DIRS="$PWD/old-backup" \
    HTTP_PORT=3001 GOSSIP_PORT=4001 TRANSFER_PORT=5001 MIN_FREE_MB=64 API_TOKEN=$KEPLER_TOKEN kepler-node
  await_node
  kepler backup restore "empty:$PWD/old-backup" --password-file password
  check_files
  unset KEPLER_TOKEN
  sign_in tablet $KEPLER_URL
  prints 'on the line after the password' sign_in_ben $KEPLER_URL
  systemctl stop empty-cluster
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
  kepler init --set "CHUNK_DIRS=$chunks" --set 'BACKUP_DIRS=/mnt/usb disk/kepler,/mnt/spare/kepler,/home/disk' --set HTTP_PORT=443 \
    --set PLAIN_HTTP_NETWORKS=192.0.2.0/24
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

lock_out() {
  local secrets pid
  pid=$(node_pid)
  mapfile -t secrets < <(grep -E '^(CLUSTER_KEY|API_TOKEN)=' $settings)
  systemd-run --unit stolen env NODE_ID=stolen DATA_DIR="$PWD/stolen" BIND_ADDR=192.0.2.2 SEEDS=192.0.2.2:4000 \
    HTTP_PORT=3001 GOSSIP_PORT=4001 TRANSFER_PORT=5001 MIN_FREE_MB=64 "${secrets[@]}" kepler-node
  eventually prints '"members":\["nas","stolen"\]' kepler cluster status --json
  eventually kepler cluster lock-out stolen --lost --yes
  prints '^$' grep --fixed-strings -e "${secrets[0]}" -e "${secrets[1]}" $settings
  [ "$(node_pid)" = "$pid" ]
  systemctl stop stolen

  # The old node may refuse the migrated database. That must leave it usable.
  dpkg --install old.deb
  dpkg --install new.deb
  await_node
  prints 401 curl --silent --oauth2-bearer "${secrets[1]#*=}" http://127.0.0.1:443/v1/me
  check_files
}

# luks.sh has the guide's commands. cryptsetup reads one line of the input for each of its two.
encrypt_data_disk() {
  await_jobs
  dpkg --install new.deb
  sed -i 's,/dev/sdX,/dev/vdb,' luks.sh clevis.sh
  cat passphrase passphrase | bash -e luks.sh
  kepler init --set MIN_FREE_MB=64
  await_node
  mkdir files
  store large
  echo 'a line of the diary' >files/diary
  kepler put --quiet files/diary files/diary
}

check_encrypted_disk() {
  await_jobs
  await_node
  prints running systemctl is-system-running
  prints /dev/mapper/kepler findmnt /var/lib/kepler
  grep --recursive --quiet --file files/diary /var/lib/kepler
  store after-reboot
  check_files
}

bind_to_other_machines() {
  local secrets
  secrets=$(grep -oP '^(CLUSTER_KEY|API_TOKEN)=\K.+' $settings)
  bash -e tang.sh
  bash -e clevis.sh <passphrase
  prints '^$' grep --recursive --fixed-strings "$secrets" /etc/kepler ~/.config
  # systemd gives the mount up after this time, by default 90 s. The node must start all the same.
  sed -i 's/nofail/&,x-systemd.device-timeout=5/' /etc/fstab
}

stay_locked() {
  eventually systemctl is-active multi-user.target
  eventually prints 'Timed out waiting for device.*kepler' journalctl --boot _PID=1
  eventually systemctl is-active clevis-luks-askpass.service
  [ ! -e /dev/mapper/kepler ]
  prints inactive systemctl is-active kepler-node
}

check_unlocked_disk() {
  eventually systemctl is-active kepler-node
  KEPLER_TOKEN=$(</var/lib/kepler/API_TOKEN)
  export KEPLER_TOKEN
  await_node
  prints /dev/mapper/kepler findmnt /var/lib/kepler
  store after-unlocking
  check_files
}

"$1"
