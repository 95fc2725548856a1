# tar unpacks the sources of Linux, or some of this project's, and finds bytes, modes and times the same on another machine.
prepare() {
  if [ "$FULL" = 1 ]; then
    local sources=(/usr/src/linux-source-*.tar.xz)
    xz -dc "${sources[0]}" > "$disk/sources.tar"
  else
    tar -cf "$disk/sources.tar" --owner="$(id -u)" --group="$(id -g)" -C "$project" cli
  fi
}

work() {
  tar -xf "$disk/sources.tar"
}

check() {
  tar --compare -f "$disk/sources.tar"
  diff <(tar -tf "$disk/sources.tar" | sed 's,/$,,' | sort) <(tar -cf - -- * | tar -tf - | sed 's,/$,,' | sort)
  echo "$(tar -tf "$disk/sources.tar" | wc -l) names"
}
