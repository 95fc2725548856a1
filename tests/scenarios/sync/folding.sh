#!/usr/bin/env bash
# A folder on exFAT, which ignores case and has no modes.
. "$(dirname "$0")/../../harness/shell/sync.sh"
demand_root 'loop devices'
demand_device /dev/fuse
demand mkfs.exfat mount.exfat-fuse
truncate --size 32M image
mkfs.exfat image >/dev/null
losetup --find >/dev/null || skip 'loop devices'
mount -t exfat-fuse -o loop image usb
trap 'show_client_logs $?; umount usb; reap_children' EXIT
member_cluster 1
mkdir -p a/docs
echo one >a/docs/file
echo two >a/note
chmod 640 a/note
once a usb/b

mkdir a/keys
echo secret >a/keys/id
echo bill >'a/keys/12:30'
ln -s id a/keys/link
chmod 700 a/keys
chmod 600 a/keys/id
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
mv usb/b/note usb/b/via
mv usb/b/via usb/b/NOTE
once a usb/b a
agree a usb/b
echo edited >usb/b/NOTE
once usb/b a
[ "$(modes a | xargs)" = 'Docs 755 Docs/file 644 NOTE 640' ]
ok 'case-only renames go both ways, and a save keeps the stored mode'

# save_vaults TEXT: as an encrypted container does, this keeps the size and the time.
save_vaults() { echo "$1" | tee usb/b/replaced >usb/b/deleted && touch --date 2020-01-01 usb/b/{replaced,deleted}; }
save_vaults old
once usb/b a
save_vaults new
echo theirs >a/replaced
rm a/deleted
once a usb/b a
[ "$(cat a/replaced a/replaced\ \(conflict* a/deleted | xargs)" = 'theirs new new' ]
rm a/replaced* a/deleted
once a usb/b
ok 'an edit that keeps its size and time is neither replaced nor deleted'

mkdir -p a/may/sub
echo photo >a/may/sub/file
once a usb/b
echo view >usb/b/may/sub/.DS_Store
mv a/may a/May
once a
kepler sync --two-way usb/b $store --quiet --exclude .DS_Store
rm usb/b/May/sub/.DS_Store
agree a usb/b
ok 'an excluded file goes with a folder whose case changes'

mkdir a/DOCS
echo twin | tee a/note a/DOCS/other
once a usb/b a
agree a usb/b
holds a/NOTE edited
holds a/Docs/file one
holds a/note\ \(conflict* twin
holds a/DOCS\ \(conflict*/other twin
ok 'the second spelling of a name gets a conflict name'

rm a/NOTE
echo again >a/note
once a
# FUSE remembers this spelling for a second, also after the file is gone.
[ -e usb/b/note ]
once usb/b
agree a usb/b
mkdir a/.KEPLER
echo twin >a/.KEPLER/answer
once a
refuses 'has taken this name' once usb/b
once a
holds a/.KEPLER/answer twin
ok 'a name that a delete frees is no twin, and the twin of an excluded name is only reported'
