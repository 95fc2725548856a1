# Tests the client on Windows and macOS, for the targets that a release ships. A release does not wait for it.
name: clients

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: 0
  CARGO_PROFILE_DEV_DEBUG: 0

jobs:
  client:
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - system: windows-latest
            target: x86_64-pc-windows-gnu
          - system: macos-latest
            target: aarch64-apple-darwin
    steps:
      - uses: actions/checkout@v5
      - uses: dtolnay/rust-toolchain@1.95.0
        with:
          targets: ${{ matrix.target }}
      - uses: Swatinem/rust-cache@v2
      - run: make client
        shell: bash
        env:
          AWS_LC_SYS_PREBUILT_NASM: 1
          CARGO_BUILD_TARGET: ${{ matrix.target }}
