# rsync brings a tree there, changes in it, and all of it back.
prepare() {
  cp -r "$project/$(scaled node cli/transfer/src)" "$disk/tree"
  head -c "$(scaled 300000000 4500000)" /dev/urandom > "$disk/tree/large"
  ln -s large "$disk/tree/link"
  mkdir -m 750 "$disk/tree/empty"
  touch -d 1969-07-20 "$disk/tree/old" "$disk/tree/passing"
}

work() {
  rsync -a "$disk/tree" .
  rm "$disk/tree/passing"
  echo more >> "$disk/tree/large"
  rsync -a --delete --inplace --no-whole-file "$disk/tree" .
  rsync -a tree/ "$disk/back"
  diff -r "$disk/tree" "$disk/back"
}

check() {
  rsync -a --delete --checksum --dry-run --itemize-changes "$disk/tree" . | diff /dev/null -
}
