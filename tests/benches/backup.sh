#!/usr/bin/env bash
# Compares `kepler backup` with restic on `kepler mount --at`. Both write to the disk of the one node.
# BENCH_LARGE_MIB (10240) and BENCH_FILES (100000) set the sizes.
. "$(dirname "$0")/../offsite/lib.sh"
demand restic-current
large=${BENCH_LARGE_MIB:-10240} files=${BENCH_FILES:-100000}
export REBALANCE_BANDWIDTH_MBPS=100000 RESTIC_REPOSITORY=$work/usb/restic TIMEFORMAT=%1R
mkdir at small

seconds() { { time "$@" >/dev/null 2>&3; } 3>&2 2>&1; }

# Starts a new node, and empty repositories.
begin() {
  rm -rf usb/*
  cluster 1
  kepler backup add usb "n1:$work/usb/kepler" --password-file password >/dev/null
  eventually backup_has .last
  restic-current init --quiet >/dev/null
}

# compare LOAD: backs up with both, and prints a row.
compare() {
  local ours theirs
  ours=$(seconds kepler backup run usb --wait)
  kepler mount --at '0s ago' at >/dev/null 2>&1
  # Inode numbers change with each mount.
  theirs=$(seconds restic-current backup --ignore-inode at)
  umount at
  echo "| $1 | $ours s | $theirs s |"
}

peak() { echo "| peak memory of the node, $1 | $(awk '/VmHWM/ {print int($2 / 1024)}' "/proc/$(cat n1.pid)/status") MiB | |"; }

printf '\n%s\n%s\n' '| | kepler backup | restic on the mount |' '| --- | ---: | ---: |'
begin
for number in $(seq $((large / 64))); do head -c 64M /dev/urandom | kepler put --quiet - "large/$number" >/dev/null; done
compare "first backup of $large MiB"
kepler mv large renamed >/dev/null
echo "| bytes of files read after renaming it | $(kepler backup run usb --wait --json | jq .last.read_bytes) | |"
peak 'large files'

crash 1
begin
for folder in $(seq $((files / 1000))); do
  mkdir "small/$folder"
  seq --format "$folder %g" 1000 | split --lines 1 - "small/$folder/"
done
kepler sync --quiet small kepler:small >/dev/null
compare "first backup of $files small files"
compare "the same files, unchanged"
peak 'small files'
