# shellcheck shell=bash
# A Debian 13 machine in qemu. The caller has its own network namespace, and the current folder takes the machine's files.

address=192.0.2.2
console_port=2323

# build_image FOLDER: leaves a kernel, an initrd, a system disk and root's ssh key there. Needs the network.
build_image() {
  local packages=systemd-sysv,udev,dbus,linux-image-cloud-amd64,initramfs-tools,openssh-server,adduser,ca-certificates,curl,fuse3,e2fsprogs
  packages+=,oathtool,cryptsetup,systemd-cryptsetup,tang,clevis-systemd
  mkdir -p "$1"
  # shellcheck disable=SC2016 # mmdebstrap sets $1
  mmdebstrap --quiet --variant=apt --architectures=amd64 --include=$packages --dpkgopt=force-unsafe-io \
    --dpkgopt='path-exclude=/usr/share/locale/*' \
    --setup-hook='cd "$1" && mkdir -p etc/initramfs-tools/conf.d usr/share/initramfs-tools/modules.d
      printf "%s\n" MODULES=list COMPRESSLEVEL=1 RESUME=none >etc/initramfs-tools/conf.d/small
      printf "%s\n" virtio_pci virtio_blk ext4 >usr/share/initramfs-tools/modules.d/small' \
    trixie system ${DEBIAN_MIRROR:+"$DEBIAN_MIRROR"}
  echo nas >system/etc/hostname
  echo '127.0.0.1 localhost nas' >system/etc/hosts
  truncate --size 0 system/etc/{resolv.conf,fstab}
  printf '%s\n' '[Match]' Type=ether '[Network]' "Address=$address/24" Gateway=192.0.2.1 LinkLocalAddressing=no \
    >system/etc/systemd/network/lan.network
  chroot system systemd-machine-id-setup
  chroot system systemctl --quiet enable systemd-networkd
  # Under emulation, each unit and generator costs about a second.
  chroot system systemctl --quiet mask {apt-daily,apt-daily-upgrade,dpkg-db-backup,e2scrub_all,fstrim}.timer \
    getty.target e2scrub_reap ldconfig modprobe@.service {dev-hugepages,dev-mqueue,sys-kernel-{config,debug,tracing}}.mount \
    systemd-{binfmt,firstboot,hwdb-update,journal-catalog-update,logind,network-generator,pstore,random-seed,sysusers}
  find system/usr/lib/systemd/system-generators -type f -not -name systemd-fstab-generator -not -name systemd-cryptsetup-generator -delete
  rm -f "$1"/key*
  ssh-keygen -q -t ed25519 -N '' -f "$1/key"
  install -D -m 600 "$1/key.pub" system/root/.ssh/authorized_keys
  mv system/boot/vmlinuz-* "$1/kernel"
  mv system/boot/initrd.img-* "$1/initrd"
  mkfs.ext4 -q -F -d system "$1/unfinished.img" 4G
  mv "$1/unfinished.img" "$1/system.img"
  rm -rf --one-file-system system
}

# power_on IMAGE LABEL...: starts the machine, with an empty disk for each label. The image stays unchanged.
power_on() {
  local label disks=()
  # With random addresses, qemu would translate each program again at each start. A busy host must cause no timeout.
  local options=(root=/dev/vda rw console=ttyS0 quiet norandmaps nokaslr mitigations=off cryptomgr.notests no_timer_check
    init_on_alloc=0 systemd.default_{device_timeout,timeout_start}_sec=600 systemd.mask=systemd-tmpfiles-clean.timer)
  for label in "${@:2}"; do
    mkfs.ext4 -q -L "$label" "$label.img" 2G >/dev/null
    disks+=(-drive "file=$label.img,format=raw,if=virtio,cache=unsafe")
  done
  install -m 600 "$1/key" key
  ip tuntap add guest mode tap
  ip address add 192.0.2.1/24 dev guest
  ip link set guest up
  qemu-system-x86_64 -accel "${QEMU_ACCEL:-kvm}" -accel tcg -cpu Westmere -m 1536 -nodefaults -display none -serial chardev:console \
    -chardev "socket,id=console,host=127.0.0.1,port=$console_port,server=on,wait=off,logfile=console.log" \
    -daemonize -pidfile qemu.pid -device virtio-rng -nic tap,ifname=guest,script=no,downscript=no,model=virtio-net-pci \
    -kernel "$1/kernel" -initrd "$1/initrd" \
    -append "${options[*]}" \
    -drive "file=$1/system.img,format=raw,if=virtio,snapshot=on" "${disks[@]}"
}

power_off() {
  kill "$(cat qemu.pid)"
  eventually test ! -e qemu.pid
  eventually ip tuntap delete guest mode tap
}

# answer PROMPT LINE: types the line on the console, once that has shown the prompt.
answer() {
  eventually grep --text "$1" console.log
  # The connection stays open while the serial line takes the characters.
  { echo "$2" && sleep 5; } >"/dev/tcp/127.0.0.1/$console_port"
}

# guest COMMAND...: runs it as root. The deadline only ends a test that hangs.
guest() {
  timeout 1800 ssh -F none -i key -o BatchMode=yes -o LogLevel=error -o ConnectTimeout=60 -o ServerAliveInterval=60 \
    -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o KexAlgorithms=curve25519-sha256 "root@$address" "$@"
}
