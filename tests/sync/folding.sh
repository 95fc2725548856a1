#!/usr/bin/env bash
# A folder on exFAT, which ignores case and has no modes.
. "$(dirname "$0")/lib.sh"
demand_root 'loop devices'
demand_device /dev/fuse
demand mkfs.exfat mount.exfat-fuse
truncate --size 32M image
mkfs.exfat image >/dev/null
losetup --find >/dev/null || skip 'loop devices'
mount -t exfat-fuse -o loop image usb
trap 'umount usb' EXIT
member_cluster 1
mkdir -p a/docs && echo one >a/docs/file && echo two >a/note && chmod 640 a/note
once a usb/b

mkdir a/keys && echo secret >a/keys/id && echo bill >'a/keys/12:30' && ln -s id a/keys/link && chmod 700 a/keys && chmod 600 a/keys/id
once a c
before=$(modes a)
cp -r c usb/c 2>/dev/null || true
once usb/c a
says usb/c 'cannot hold symbolic links'
[ "$(modes a)" = "$before" ]
cp -a usb/c d
once d a
[ "$(modes a)" = "$before" ]
[ "$(modes d)" = "$before" ]
rm -r a/keys
once a
ok 'a folder that is copied to this disk and back changes no mode and deletes nothing'

mv a/docs a/Docs
mv usb/b/note usb/b/via && mv usb/b/via usb/b/NOTE
once a usb/b a
agree a usb/b
echo edited >usb/b/NOTE
once usb/b a
[ "$(modes a | xargs)" = 'Docs 755 Docs/file 644 NOTE 640' ]
ok 'case-only renames go both ways, and a save keeps the stored mode'

mkdir -p a/may/sub && echo photo >a/may/sub/file && once a usb/b
echo view >usb/b/may/sub/.DS_Store
mv a/may a/May && once a
kepler sync --two-way usb/b $store --quiet --exclude .DS_Store
rm usb/b/May/sub/.DS_Store
agree a usb/b
ok 'an excluded file goes with a folder whose case changes'

mkdir a/DOCS a/.KEPLER && echo twin | tee a/note a/DOCS/other a/.KEPLER/answer
cp -a a before
once a
for _ in 1 2; do refuses 'has taken this name' once usb/b; done
once a
agree a before
holds usb/b/NOTE edited
rm -r a/NOTE a/Docs a/.KEPLER
once a
# FUSE remembers this spelling for a second, also after the file is gone.
[ -e usb/b/note ]
once usb/b
agree a usb/b
ok 'twins are reported, and neither replaces or deletes the other'
