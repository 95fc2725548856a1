# tar unpacks the sources of Linux, or some of this project's, and finds bytes, modes and times the same on another machine.
prepare() {
  if [ "$FULL" = 1 ]; then
    local sources=(/usr/src/linux-source-*.tar.xz)
    xz -dc "${sources[0]}" > "$disk/sources.tar"
  else
    tar -cf "$disk/sources.tar" --owner="$(id -u)" --group="$(id -g)" -C "$project/cli" transfer
  fi
  tar -tf "$disk/sources.tar" > "$disk/names"
  split -n "l/$(scaled 8 1)" "$disk/names" "$disk/share."
}

# Several tars share the names of Linux: one alone waits for each file, most of an hour.
each_share() {
  printf '%s\n' "$disk"/share.* | xargs -d '\n' -P 0 -n 1 tar "$@" -f "$disk/sources.tar" --no-recursion --preserve-order -T
}

work() {
  # The kernel forgets the inodes of this mount again and again, as it does when it wants memory.
  while sleep "$(scaled 20 0.3)"; do mount -i -o remount "$PWD"; done &
  trap 'kill $!' EXIT
  each_share --extract
}

check() {
  each_share --compare
  diff <(sed 's,/$,,' "$disk/names" | sort) <(find . -mindepth 1 -printf '%P\n' | sort)
  echo "$(wc -l < "$disk/names") names"
}
