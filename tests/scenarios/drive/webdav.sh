# davfs2 and rclone mount the store by WebDAV, and what is done there is what `kepler mount` shows.
prepare() {
  cp -r "$project/cli/src/command" "$disk/tree"
  head -c 9000000 /dev/urandom > "$disk/tree/a b+ü%"
  cp -r "$disk/tree" .
}

use() {
  diff -r "$disk/tree" "$disk/dav/tree"
  cp -r "$disk/tree" "$disk/dav/new"
  echo passing > "$disk/dav/new/passing"
  rm "$disk/dav/new/passing"
  mv "$disk/dav/new" "$disk/dav/$1"
  umount "$disk/dav"
}

work() {
  mkdir "$disk/dav"
  trap 'umount -l "$disk/dav" 2> /dev/null || true' EXIT
  printf 'buf_size 64\ndelay_upload 0\n' > "$disk/davfs2.conf"
  printf 'root\n%s\n' "$NODE_TOKEN" | mount -t davfs -o "conf=$disk/davfs2.conf" "$NODE_URL/dav/" "$disk/dav"
  use davfs2
  NO_PROXY='*' rclone mount --daemon ":webdav,url='$NODE_URL/dav',user=root,pass=$(rclone obscure "$NODE_TOKEN"):" "$disk/dav"
  use rclone
}

check() {
  diff -r "$disk/tree" davfs2
  diff -r "$disk/tree" rclone
}
