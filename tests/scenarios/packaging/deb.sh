#!/usr/bin/env bash
# Sets up a cluster with a token and https by the commands of docs/guide, on three hosts that cannot see the checkout: two from
# the Debian package and one from the tarball. Then stores a source tree, replaces a disk, upgrades the package and removes it.
#
# A host is a set of namespaces with private overlays on /etc, /usr and /var. Hosts need root, so without it only the
# contents of both archives are checked.
. "$(dirname "$0")/../../harness/shell/base.sh"
demand npm dpkg-deb curl strip zgrep
isolate

hosts=(nas attic pi)
declare -A pid

# on HOST COMMAND...: runs as root in the host's home folder.
on() {
  nsenter --target "${pid[$1]}" --net --mount --uts \
    env -i -C "$work/$1/home" HOME="$work/$1/home" PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "${@:2}"
}

# follow HOST PAGE HEADING [NUMBER [VARIABLE=VALUE...]]: runs a shell block of that section of a page of the guide.
follow() {
  local block page=docs/guide/$2.md
  block=$(awk -v heading="## $3" -v wanted="${4:-1}" '
    /^## / { here = $0 == heading }
    /^```$/ { inside = 0 }
    inside { print }
    here && /^```sh$/ { inside = ++seen == wanted }' "$root/$page")
  [ -n "$block" ] || fail "$page has no commands under '$3'"
  on "$1" "${@:5}" sh -ec "$block"
}

# check_links FOLDER: fails if a page of the installed manual links to a file that is not installed.
check_links() {
  local page link
  for page in "$1"/README.md "$1"/*/*.md; do
    while read -r link; do
      [ -e "${page%/*}/$link" ] || fail "$page links to $link, which is not installed"
    done < <(grep -oP '(\]\(|src="|srcset=")\K[^#:)"]+(?=[#)"])' "$page")
  done
  test -s "$1/guide/INSTALL.md"
}

# create_host HOST NUMBER
create_host() {
  local host=$1 place=$work/$1
  mkdir -p "$place/home"
  unshare --net --mount --uts sleep infinity &
  pid[$host]=$!
  eventually grep -qx sleep "/proc/$!/comm"
  attach $! "$2"
  for folder in etc usr var; do
    mkdir -p "$place/$folder/upper" "$place/$folder/work"
    on "$host" mount -t overlay overlay -o "lowerdir=/$folder,upperdir=$place/$folder/upper,workdir=$place/$folder/work" "/$folder" ||
      skip 'a TMPDIR that supports overlayfs'
  done
  on "$host" sh -ec "
    hostname $host
    mount -t tmpfs -o mode=755 tmpfs /run
    mkdir -p /run/systemd/system /run/lock
    printf '127.0.0.1 localhost\n192.0.2.1 nas\n192.0.2.2 attic\n192.0.2.3 pi\n' > /etc/hosts
    sed '1c#!$(python3 -c 'import os, sys; print(os.path.realpath(sys.executable))') -IS' '$root/tests/scenarios/packaging/systemctl' > /usr/bin/systemctl
    # Whatever this machine has of KeplerFS, and what slows apt down or keeps it from stopping services.
    rm -rf /etc/kepler /var/lib/kepler /usr/local/bin/kepler* /var/lib/apt/lists/* /usr/sbin/policy-rc.d
    rm -f /etc/dpkg/dpkg.cfg.d/*
    echo force-unsafe-io > /etc/dpkg/dpkg.cfg.d/fast
    ln -sf /bin/true /usr/bin/mandb
    userdel kepler 2>/dev/null || true
    mount -t tmpfs tmpfs '$root'"
}

# Symbols are two fifths of a debug build, and every step below copies or hashes the programs.
mkdir "$work/stripped"
for program in kepler kepler-node; do strip -o "$work/stripped/$program" "$built/$program"; done
IMAGE=registry.invalid/Family/KeplerFS package "$work/stripped"
mkdir "$work/unpacked"
dpkg-deb --extract "$work"/dist/*.deb "$work/unpacked"
tar --extract --file "$work"/dist/*.tar.gz --directory "$work/unpacked"
for prefix in "$work"/unpacked/{usr,keplerfs-*}; do
  for program in kepler kepler-node; do "$prefix/bin/$program" --version >/dev/null; done
  zgrep -q NODE_ID "$prefix/share/man/man1/kepler-node.1.gz"
  zgrep -q durability "$prefix/share/man/man1/kepler-put.1.gz"
  bash -c ". '$prefix/share/bash-completion/completions/kepler' && complete -p kepler" >/dev/null
  check_links "$prefix/share/doc/keplerfs/docs"
  for file in "$prefix"/share/doc/keplerfs/examples/compose*.yaml; do
    grep -q ' image: registry.invalid/family/keplerfs:[0-9]' "$file" || fail "$file names no image"
  done
done
rm -r "$work/unpacked"
ok "the package and the tarball have the programs, manual pages, completions and the manual"

demand_root "the package's system user"
demand apt-get openssl nsenter setpriv useradd systemd-analyze
for number in 1 2 3; do create_host "${hosts[number - 1]}" $number; done
for host in nas attic; do ln "$work"/dist/*.deb "$work/$host/home/"; done
follow nas INSTALL "Install the package" >"$work/apt.log" 2>&1 || fail "$(cat "$work/apt.log")"
on attic sh -c 'dpkg --install keplerfs_*.deb' >/dev/null
ln "$work"/dist/*.tar.gz "$work/pi/home/"
follow pi DEPLOYMENT "Install the tarball"
[ "$(on nas stat -c '%U:%G %a' /etc/kepler /var/lib/kepler | xargs)" = "root:kepler 750 kepler:kepler 700" ] || fail "wrong owners or modes"
for place in nas:/usr pi:/usr/local; do
  host=${place%:*} prefix=${place#*:}
  findings=$(on "$host" systemd-analyze verify --man=no "$prefix/lib/systemd/system/kepler-node.service" 2>&1) || fail "$findings"
  [[ $findings != *kepler* ]] || fail "$findings"
done
ok "the package and the tarball install a unit that passes systemd-analyze verify"

on attic useradd --create-home --home-dir /var/visitor visitor
as_visitor() { on attic setpriv --reuid visitor --regid visitor --clear-groups env -C / HOME=/var/visitor "$@"; }
follow nas INSTALL "Set up the first machine" 1 >/dev/null
invitation=$(follow nas INSTALL "Add a machine" 1 2>/dev/null)
[[ $(as_visitor kepler join "$invitation" 2>&1) == *"with sudo"* ]] || fail "a join without root was not refused"
[[ $(on attic kepler join "$invitation" --data-dir /home/data 2>&1) == *"may not write below /home"* ]] || fail "the unit cannot use /home"
on attic env SUDO_USER=visitor kepler join "$invitation" --data-dir /var/disk/kepler >/dev/null
[ "$(on attic stat -c '%U %a' /etc/kepler/kepler.env /var/disk/kepler | xargs)" = "root 600 kepler 700" ] || fail "wrong owners or modes"
on attic grep -q 'RequiresMountsFor="/var/disk/kepler"' /etc/systemd/system/kepler-node.service.d/data-dir.conf
as_visitor kepler put -q /etc/hosts first/hosts
follow attic INSTALL "Add a machine" 2 <<<"$invitation" >/dev/null
secret() { on nas sed -n "s/^$1=//p" /etc/kepler/kepler.env; }
follow pi DEPLOYMENT "Set up by hand" 1 "cluster_key=$(secret CLUSTER_KEY)" "api_token=$(secret API_TOKEN)" >/dev/null
eventually alive 3 on nas kepler
ok "init, invite and join set up the package's nodes, and a node that is set up by hand joins them"

follow nas HTTPS "Make certificates" 2>"$work/openssl.log" || fail "$(cat "$work/openssl.log")"
for host in attic pi; do cp -p "$work"/nas/home/{ca.pem,"$host".*} "$work/$host/home/"; done
for host in "${hosts[@]}"; do follow "$host" HTTPS "Install the certificates" >/dev/null; done
for host in "${hosts[@]}"; do eventually on "$host" grep -qx STATUS=ready /run/kepler-node/notified; done
for host in nas pi; do follow $host HTTPS "Connect clients" >/dev/null; done
eventually alive 3 on nas kepler
version=$(on nas kepler --version)
[ "$(on nas kepler cluster status | grep -cF "${version#kepler }")" -ge 3 ] || fail "the status does not show each member's version"
[ "$(on attic curl -s -o /dev/null -w '%{http_code}' --cacert ca.pem https://pi:3000/v1/files)" = 401 ] || fail "no token is needed"
ok "three nodes run with a token and https, and report to systemd that they are ready"

script=$(on attic curl -fsS --cacert ca.pem https://pi:3000/ | grep -o '/_app/immutable/boot[^"]*') || fail "the package has no web UI"
on attic curl -fsS -o /dev/null --cacert ca.pem "https://pi:3000$script"
ok "the package's node serves the web UI"

tree=$work/nas/home/tree
if [ "${FULL:-}" = 1 ]; then sources=. megabytes=300; else sources=protocol/sync megabytes=5; fi
mkdir "$tree"
[ -e "$root/.git" ] || skip 'a Git checkout'
git -C "$root" ls-files -z "$sources" | tar -C "$root" --create --null --ignore-failed-read --files-from - | tar -C "$tree" --extract
for name in one two; do head -c "${megabytes}M" /dev/urandom >"$tree/large $name"; done
on nas kepler --url https://nas:3000 put -q -r tree tree
on pi kepler --url https://pi:3000 get -q -r tree copy
diff -r "$tree" "$work/pi/home/copy"
ok "$(find "$tree" -type f | wc -l) files, $(du -sm "$tree" | cut -f 1) MiB, go in through one node and come out equal through another"

# The founder is the hard case: it has no seeds.
on nas sh -ec 'kepler stop && rm -r /var/lib/kepler && mkdir -p /var/lib/kepler/lost+found' >/dev/null
follow nas DISKS "Replace a dead disk" >/dev/null
eventually alive 3 on nas kepler --url https://nas:3000
eventually on nas kepler --url https://nas:3000 verify --all
ok "the founder refills a replaced disk"

# refused SETTING=VALUE REASON
refused() { [[ $(on attic kepler init --set "$1" 2>&1) == *"$2"* ]] || fail "$1 was not refused with '$2'"; }
on attic sh -ec 'mount -t tmpfs -o mode=755 tmpfs /mnt
  cd /mnt
  mkdir -p disk2 disk3 absent used/photos
  mkdir -m 700 closed closed/in
  ln -s /home link
  mount -t tmpfs -o mode=755 tmpfs disk2
  cp /etc/kepler/node.key root.key
  echo LABEL=absent /mnt/absent ext4 nofail 0 0 > /etc/fstab'
refused CHUNK_DIRS=/mnt/absent 'is not mounted'
refused BACKUP_DIRS=/mnt/link/usb 'may not write below /home'
refused BACKUP_DIRS=/mnt/closed/in 'cannot enter /mnt/closed:'
refused BACKUP_DIRS=/mnt/disk3/kepler 'does not exist'
refused CHUNK_DIRS=/mnt/used 'cannot write'
refused TLS_KEY_FILE=/mnt/root.key 'cannot read'
follow attic DISKS "Add a disk" >/dev/null
eventually on attic test -e /mnt/disk2/kepler-disk.json -a -e /mnt/disk3/kepler-disk.json
ok "init hands new disks to the service, and refuses paths that it cannot use"

drop_in=/etc/systemd/system/kepler-node.service.d/data-dir.conf
on nas sh -c "mkdir -p ${drop_in%/*} && printf '# f\\374r Anna\\n' >$drop_in"
on nas kepler start >/dev/null
on nas rm $drop_in || fail "start deleted an administrator's drop-in"
ok "start keeps a drop-in that it cannot read"

# systemd ignored a line after a byte order mark, so such a node has its data in the default folder.
on pi sed -i '1i\\xef\xbb\xbfDATA_DIR=/srv/unused\nBACKUP_DIRS="/mnt/usb disk/kepler" # in the drawer' /etc/kepler/kepler.env
on pi kepler service prepare
[ "$(on pi head -n 2 /run/kepler/environment)" = $'DATA_DIR="/var/lib/kepler"\nBACKUP_DIRS="/mnt/usb disk/kepler"' ] ||
  fail "the unit gets other settings than the file has"
on pi tee /etc/fstab >/dev/null <<'END'
UUID=1234 /var/lib/kepler ext4 nofail 0 0
LABEL="usb" /mnt/usb\040disk ext4 nofail 0 0
/dev/other /mnt/usb ext4 nofail 0 0
kepler: /mnt/store fuse.kepler _netdev,nofail 0 0
kepler: /mnt/before-logins fuse.kepler _netdev 0 0
END
on pi sh -ec 'mkdir units && /usr/local/lib/systemd/system-generators/kepler-generator units'
diff - <(on pi sh -c 'cd units && ls -d */*') <<'END'
dev-disk-by\x2dlabel-usb.device.wants/kepler-disk@mnt-usb\x20disk.service
dev-disk-by\x2duuid-1234.device.wants/kepler-disk@var-lib-kepler.service
kepler-node.service.wants/kepler-secrets.socket
mnt-store.mount.d/kepler.conf
END
ok "the unit gets its settings from kepler, and the generator ties disks and mounts to it"

before=$(on attic cat /run/kepler-node/pid)
on attic sh -c 'dpkg --install keplerfs_*.deb' >/dev/null
after=$(on attic cat /run/kepler-node/pid)
[ "$after" != "$before" ] || fail "an upgrade did not restart the node"
eventually on attic grep -qx STATUS=ready /run/kepler-node/notified
on attic dpkg --purge keplerfs >/dev/null
on attic grep -qx STOPPING=1 /run/kepler-node/notified || fail "removing the package did not stop the node"
on attic test ! -e /usr/bin/kepler-node
on attic sh -c 'dpkg --install keplerfs_*.deb && kepler start' >/dev/null
on attic test -e /etc/systemd/system/multi-user.target.wants/kepler-node.service || fail "kepler start did not enable the unit"
eventually on attic grep -qx STATUS=ready /run/kepler-node/notified
# With this node down, a majority needs the one that was purged.
on nas systemctl stop kepler-node
on attic test -n "$(on attic find /var/disk/kepler/chunks -type f -not -newer /run/kepler-node/pid -print -quit)" || fail "the purge deleted data"
eventually on pi kepler --url https://attic:3000 put -q --force ca.pem after/ca.pem
on pi kepler --url https://attic:3000 cat "tree/large one" | cmp - "$tree/large one"
ok "an upgrade restarts the node; a purge stops it and keeps its data and settings"

on nas systemctl start kepler-node
eventually alive 3 on nas kepler --url https://nas:3000
on attic kepler --url https://attic:3000 cluster leave --fewer-copies >/dev/null
eventually on attic test ! -e /run/kepler-node/pid
on attic systemctl start kepler-node
on attic test ! -e /run/kepler-node/pid || fail "the service of a machine that has left started again"
on attic kepler reset >/dev/null
on attic test ! -e /etc/systemd/system/multi-user.target.wants/kepler-node.service -a ! -e /etc/kepler/kepler.env
[ -z "$(on attic ls -A /var/disk/kepler)" ] || fail "reset left data behind"
ok "the service of a machine that has left stays off, and reset removes its data and secrets"
