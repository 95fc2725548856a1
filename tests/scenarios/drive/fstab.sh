# `mount -a` mounts a line of fstab with the key of `kepler login`. That one may name no chunks.
prepare() {
  mkdir photos
  head -c 4500000 /dev/urandom | tee "$disk/large" > photos/large
}

work() {
  local key
  key=$(kepler --url "$NODE_URL" --token "$NODE_TOKEN" --json key create --name mount --read photos/ --write photos/ |
    python3 -c 'import json, sys; print("{id}.{secret}".format(**json.load(sys.stdin)))')
  kepler login "$NODE_URL" --token "$key"
  cd "$disk"
  mkdir photos bin
  # `mount` looks for programs in the system's folders alone, and gives them the home of root.
  printf '#!/bin/sh\nHOME=%q exec %q "$@"\n' "$HOME" "$(command -v kepler)" > bin/kepler
  chmod +x bin/kepler
  echo "kepler:photos $disk/photos fuse.kepler _netdev,nofail,allow_other,cache_size=1MB,url=$NODE_URL 0 0" > fstab
  unshare --mount sh -ec '
    mount --bind bin /usr/local/sbin
    mount -a --fstab fstab
    trap "umount photos" EXIT
    mount -a --fstab fstab
    test "$(findmnt -no SOURCE photos)" = kepler:photos
    cmp large photos/large
    echo more | tee -a large >> photos/large'
}

check() {
  cmp "$disk/large" photos/large
}
