#!/usr/bin/env bash
# Follows "Mount at boot" and "Share by Samba", with Debian's smbd and its default settings. smbclient stands in for Windows.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
demand smbd smbpasswd smbclient mount.fuse3
demand_device /dev/fuse
demand_root "Samba's account"

# The test has its own accounts and system folders. `mount` looks for kepler in those, and gives it the home of root.
cp -a /etc etc
printf '%s:*:%s::%s:/bin/sh\n' root 0:0 "$work" anna 1000:1000 / nobody 65534:65534 / >etc/passwd
cp /usr/share/samba/smb.conf etc/samba/
mount --bind etc /etc
mount --bind "$built" /usr/local/sbin
for folder in /mnt /run /var/{lib,cache,log}/samba; do mount -t tmpfs -o mode=755 tmpfs "$folder"; done
mkdir /mnt/photos /run/samba /var/lib/samba/private bin
unset XDG_CONFIG_HOME

cluster 1
kepler put - photos/first.txt <<<first
kepler login "$KEPLER_URL"
guide_block DRIVE.md 'Mount at boot' >/etc/fstab
mount -a

printf '%s\n' '#!/bin/sh' '[ "$*" = "restart smbd" ] && smbd' >bin/systemctl
chmod +x bin/systemctl
guide_block DRIVE.md 'Share by Samba' >block
cat password password | PATH=$work/bin:$PATH setsid --wait bash -e block

smb() { smbclient //127.0.0.1/photos --user "anna%$(<password)" --command "$1"; }
eventually smb ls
smb 'get first.txt'
[ "$(<first.txt)" = first ]
head -c 5M /dev/urandom >film
smb 'mkdir Trip'
smb 'put film Trip/film.tmp'
smb 'put first.txt Trip/film.tmp:tags'
smb 'rename Trip/film.tmp Trip/film'
smb 'get Trip/film:tags tags'
cmp tags first.txt
smb 'rename Trip Holiday'
smb 'del first.txt'
kepler cat photos/Holiday/film | cmp - film
[ "$(kepler ls --recursive --json photos/ | jq --raw-output '.files[] | select(.size > 0).name')" = photos/Holiday/film ]
ok "a client reads, saves, renames and deletes, and keeps a Mac's streams"

refuses NT_STATUS_ACCESS_DENIED smbclient //127.0.0.1/photos --no-pass --command ls
umount --lazy /mnt/photos
smb 'put film' || true
[ -z "$(ls -A /mnt/photos)" ]
ok "a guest is refused, and nothing is saved on the system disk while the mount is gone"
