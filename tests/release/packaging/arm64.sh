#!/usr/bin/env bash
# Packages the programs for arm64 and runs them under qemu-user, in a cluster with a node for this machine's processor.
#
# ARM64_BUILT names a folder with programs that are compiled already.
. "$(dirname "$0")/../../harness/shell/base.sh"
demand qemu-aarch64 aarch64-linux-gnu-gcc dpkg-deb ip

if [ -z "${ARM64_BUILT:-}" ]; then
  target=aarch64-unknown-linux-gnu
  [ -d "$(rustc --print target-libdir --target $target)" ] || skip "the Rust target $target"
  make -C "$root" build TARGET=$target PROFILE=quick DIST="$work/arm64"
  export ARM64_BUILT=$work/arm64
fi
isolate

package "$ARM64_BUILT"
cd "$work"
dpkg-deb --extract dist/keplerfs_*_arm64.deb .
arm=(qemu-aarch64 -L /usr/aarch64-linux-gnu)
NODE_ID=arm "${arm[@]}" usr/bin/kepler-node >arm.log 2>&1 &
NODE_ID=native HTTP_PORT=3001 GOSSIP_PORT=4001 TRANSFER_PORT=5001 SEEDS=127.0.0.1:4000 "$built/kepler-node" >native.log 2>&1 &
native=$!
for port in 3000 3001; do eventually alive 2 "$built/kepler" --url http://127.0.0.1:$port; done

head -c 5M /dev/urandom >one
head -c 5M /dev/urandom >two
"${arm[@]}" usr/bin/kepler put -q --durability all one
"$built/kepler" --url http://127.0.0.1:3001 put -q --durability all two
"$built/kepler" --url http://127.0.0.1:3001 cat one | cmp - one
kill $native
wait $native
for file in one two; do
  "${arm[@]}" usr/bin/kepler get -q $file $file.copy
  cmp $file $file.copy
done
ok "the arm64 programs store and fetch files, and exchange them with a $(uname -m) node"
