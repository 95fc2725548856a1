# fsx writes, maps, cuts, syncs and closes a file of three chunks at random, and compares all that it reads.
exercise() { fsx -f "$scripts/fsx.toml" -N "$(scaled 10000 500)" -S 7 -P "$disk" "$1"; }

work() {
  exercise file
}

check() {
  exercise "$disk/file"
  cmp file "$disk/file"
}
