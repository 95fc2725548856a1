#!/usr/bin/env bash
# Compares `kepler backup` with restic on `kepler mount --at`. Both write to the disk of the one node.
# The last row restores one repository with both, from MinIO behind a round trip of 40 ms.
# BENCH_LARGE_MIB (10240), BENCH_FILES (100000) and BENCH_RESTORE_FILES (10000) set the sizes.
. "$(dirname "$0")/../harness/shell/offsite.sh"
demand restic-current minio python3
large=${BENCH_LARGE_MIB:-10240} files=${BENCH_FILES:-100000} restored=${BENCH_RESTORE_FILES:-10000}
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

crash 1
export AWS_ACCESS_KEY_ID=backup AWS_SECRET_ACCESS_KEY=secret-of-the-bucket RESTIC_REPOSITORY=s3:http://127.0.0.1:8000/bucket
MINIO_ROOT_USER=backup MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY MINIO_UPDATE=off MINIO_BROWSER=off MINIO_CI_CD=on \
  minio server --quiet --address 127.0.0.1:9000 minio >minio.log 2>&1 &
python3 "$root/tests/benches/delay.py" 40 &
cluster 1
for folder in $(seq $((restored / 20))); do
  mkdir -p "documents/$folder"
  head -c 80K /dev/urandom | split --bytes 4K - "documents/$folder/"
done
kepler sync --quiet documents kepler:documents >/dev/null
eventually curl --fail --silent http://127.0.0.1:8000/minio/health/cluster
kepler backup add cloud $RESTIC_REPOSITORY --password-file password >/dev/null
kepler backup run cloud --wait >/dev/null
crash 1
cluster 1
ours=$(seconds kepler backup restore $RESTIC_REPOSITORY --password-file password)
theirs=$(seconds restic-current restore latest --no-lock --target restored)
echo "| restore of $restored files of 4 KiB, 20 in a folder | $ours s | $theirs s |"
