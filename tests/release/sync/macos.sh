#!/usr/bin/env bash
# The client and the tests of `make client` pass `cargo check` for macOS. Nothing is linked or run.
. "$(dirname "$0")/../../harness/shell/base.sh"
target=aarch64-apple-darwin
[ -d "$(rustc --print target-libdir --target $target)" ] || skip "the Rust target $target"
cd "$root"
python3 -m ziglang version || skip ziglang
# Build scripts compile C. Zig has the headers of macOS, and its own name for the target.
cat >"$work/cc" <<'CC'
#!/usr/bin/env bash
exec python3 -m ziglang cc --target=aarch64-macos "${@/#--target=*/--target=aarch64-macos}"
CC
chmod +x "$work/cc"
export CC_aarch64_apple_darwin=$work/cc
cargo check --locked --target $target --package=kepler --bins --test=commands
cargo check --locked --target $target --package=kepler-{sync,requests,terminal,local,transfer,folder-sync} --tests
