# Runs the release tier of the tests, so that a release does not meet weeks of faults at once.
# The step `full` searches new seeds in each run. Its log says how to repeat a failure.
name: weekly

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # The tests use Debian's packages, and need root for namespaces, loop devices and FUSE.
    container:
      image: buildpack-deps:bookworm
      # The container's own /tmp is an overlay, which cannot hold the overlays of the packaging tests.
      options: --privileged --init --volume /dev:/dev --volume /tmp:/tmp
    env:
      # The checkout belongs to the runner's user.
      GIT_CONFIG_COUNT: 1
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    strategy:
      fail-fast: false
      matrix:
        # For `full`, a shard is every eighth of its parts.
        step: [programs full]
        shard: [1/8, 2/8, 3/8, 4/8, 5/8, 6/8, 7/8, 8/8]
        include:
          - { step: extras, shard: 1/4 }
          - { step: extras, shard: 2/4 }
          - { step: extras, shard: 3/4 }
          - { step: extras, shard: 4/4 }
          - step: programs ports
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
      - uses: dtolnay/rust-toolchain@1.95.0
        with:
          components: clippy, rustfmt
          targets: aarch64-unknown-linux-gnu, x86_64-pc-windows-gnu, aarch64-apple-darwin
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - uses: mamba-org/setup-micromamba@v3
      - uses: Swatinem/rust-cache@v2
      # Cargo refuses to install from a repository of another user.
      - run: chown -R root:root .
      - run: make tools
        if: contains(matrix.step, 'ports')
      - run: make release STEPS='${{ matrix.step }}'
        env:
          SHARD: ${{ matrix.shard }}
