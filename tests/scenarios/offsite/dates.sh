#!/usr/bin/env bash
# The date and mode that an S3 client gives a file reach sync, WebDAV, archives, backups and the export, and the other way round.
. "$(dirname "$0")/../../harness/shell/offsite.sh"
demand rclone restic unzip
export TZ=UTC RESTIC_REPOSITORY=$work/usb/repo RCLONE_CONFIG=/dev/null
export RCLONE_CONFIG_S3_TYPE=s3 RCLONE_CONFIG_S3_PROVIDER=Other RCLONE_CONFIG_S3_ENDPOINT=$KEPLER_URL
export RCLONE_CONFIG_S3_ACCESS_KEY_ID=root RCLONE_CONFIG_S3_SECRET_ACCESS_KEY=$api_token
cluster 1

# files FOLDER: the name, mode and time of each file in it.
files() { (cd "$1" && find . -type f -printf '%p %m %T@\n' | sort); }

# local_file NAME MODE TIME
local_file() { echo "$1" >"album/$1" && chmod "$2" "album/$1" && touch -d "@$3" "album/$1"; }

# upload NAME METADATA...: stores a file of the album with this user metadata.
upload() {
  local headers=()
  for pair in "${@:2}"; do headers+=(--header "x-amz-meta-$pair"); done
  s3_request PUT "photos/$1" --upload-file "album/$1" "${headers[@]}"
}

metadata() { s3_request HEAD "photos/$1" --head | tr -d '\r' | sed -n 's/^x-amz-meta-//p' | sort | paste -sd ' '; }

mkdir album
local_file whole 640 1500000000.25
local_file parts 600 1500000002
local_file touched 640 1
rclone -q copy --metadata --exclude parts album s3:photos
rclone -q copy --metadata --s3-upload-cutoff 0 album/parts s3:photos
# rclone sets a time by copying the object onto itself with new metadata. Another upload would lose the mode.
touch -d @1500000004 album/touched
rclone -q copy album s3:photos
local_file s3fs 755 1500000006.000000025
upload s3fs 'mode: 36333' 'mtime: 1500000006.000000025'
local_file s3cmd 600 1500000008
upload s3cmd 's3cmd-attrs: atime:1/gid:0/mode:33152/mtime:1500000008/uid:0'
local_file mc 640 1500000010.000000025
upload mc 'mc-attrs: atime:1#2/mode:33184/mtime:1500000010#25'
local_file put 600 1500000012.5
kepler sync --quiet --exclude '[!p]*' --exclude parts album kepler:photos

[ "$(metadata s3fs)" = 'mode: 36333 mtime: 1500000006.000000025' ] || fail "$(metadata s3fs)"
[ "$(metadata mc)" = 'mc-attrs: atime:1#2/mode:33184/mtime:1500000010#25' ] || fail "$(metadata mc)"
rclone -q copy --metadata s3:photos/put by-rclone
diff <(files album | grep put) <(files by-rclone)
ok 'S3 returns its own metadata unchanged, and the date and mode from other interfaces'

dav() { curl --fail --silent --show-error --user "root:$api_token" "${@:2}" "$KEPLER_URL/dav/photos/$1"; }
dav whole --head | grep -i 'last-modified: Fri, 14 Jul 2017 02:40:00 GMT'
curl --fail --silent --oauth2-bearer "$api_token" --output photos.zip "$KEPLER_URL/v1/archive/photos/"
unzip -q photos.zip -d unzipped
diff <(files album | sed -E 's/ [0-7]+ ([0-9]+).*/ \1/') <(files unzipped | sed -E 's/ [0-7]+ ([0-9]+).*/ \1/')
test -x unzipped/s3fs
ok 'WebDAV and archives'

cheap_repository usb/repo
kepler backup add usb "n1:$RESTIC_REPOSITORY" --password-file password
kepler backup run usb --wait
restic --no-cache --quiet restore latest --target restored
diff <(files album) <(files restored/files/photos)
crash 1
kepler-node export --to exported kepler-data/n1
diff <(files album) <(files exported/photos)
ok 'backups and the export'

cluster 1
kepler backup restore "n1:$RESTIC_REPOSITORY" --password-file password
kepler sync --quiet kepler:photos synced
diff <(files album) <(files synced)
[ "$(metadata s3fs)" = 'mode: 36333 mtime: 1500000006.000000025' ] || fail "$(metadata s3fs)"
ok 'sync, after a restore'

printf S | dav s3fs --request PUT --header 'Content-Range: bytes 0-0/*' --data-binary @-
echo saved | dav s3cmd --request PUT --data-binary @-
rclone -q copy s3:photos/s3fs edited
kepler sync --quiet kepler:photos synced
for file in edited/s3fs synced/s3fs synced/s3cmd; do test $file -nt album/put; done
kepler stat photos/s3cmd --json | grep '"mode": *"600"'
ok 'an edit by WebDAV renews the date and keeps the mode'
