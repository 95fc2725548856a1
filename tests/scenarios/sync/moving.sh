#!/usr/bin/env bash
# Follows "Move files in and out". rclone's WebDAV server stands in for Nextcloud, and two equal folders for Syncthing.
. "$(dirname "$0")/../../harness/shell/nodes.sh"
demand rclone

# follow PAGE HEADING: runs its first block, with this test's addresses and disks.
follow() {
  guide_block "$1" "$2" |
    sed -e "s,http://127.0.0.1:3000,$KEPLER_URL," -e 's,https://cloud.example.org,http://127.0.0.1:8080,' \
      -e "s,/mnt/attic /mnt/pi,kepler-data/n1," -e "s,/mnt/,$work/," >block
  bash -e block >/dev/null
}

# dates FOLDER
dates() { (cd "$1" && find . -type f -printf '%p %Ts\n' | sort); }

cluster 1
anna=$(new_member anna)

mkdir -p nextcloud/{Photos,Empty}
head -c 300K /dev/urandom >nextcloud/Photos/beach.jpg
echo soup >'nextcloud/Menü #1 + 100%.txt'
touch -d 2019-07-20 nextcloud/Photos/beach.jpg
export app_password=the-app-password
rclone serve webdav nextcloud --addr 127.0.0.1:8080 --baseurl /remote.php/dav/files/anna --user anna --pass $app_password 2>rclone.log &
eventually curl --silent http://127.0.0.1:8080
follow MOVING.md 'Move in from Nextcloud'
follow MOVING.md 'Keep a plain copy'
diff -r nextcloud usb/files/anna
diff <(dates nextcloud) <(dates usb/files/anna)
ok "the files come from WebDAV and reach a plain copy, with their dates and empty folders"

mkdir -p laptop/Sync/{.stfolder,.stversions}
echo milk >laptop/Sync/list.txt
touch laptop/Sync/{.stignore,.stfolder/marker,.stversions/list~1.txt}
cp -a laptop desktop
for device in laptop desktop; do
  HOME=$work/$device KEPLER_TOKEN=$anna follow MOVING.md 'Move in from Syncthing'
done
diff -r --exclude .kepler laptop/Sync desktop/Sync
follow MOVING.md 'Keep a plain copy'
[ "$(ls -A usb/files/anna/Sync)" = list.txt ]
ok "two devices of Syncthing merge without a conflict, and its own files stay out"

crash 1
follow RECOVERY.md 'Export the files from the disks'
diff -r usb/files rescued
ok "an export gives the same files as the plain copy"
