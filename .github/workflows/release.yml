# Builds the packages and the image for a tag. The upgrade in a virtual machine is left to `make release` before tagging.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/tests.yml

  packages:
    needs: tests
    # The programs need the builder's C library or a newer one, and this one is older than Debian 12's.
    runs-on: ubuntu-22.04
    timeout-minutes: 240
    permissions:
      contents: write
      packages: write
    env:
      IMAGE: ghcr.io/${{ github.repository }}
      TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v5
        with:
          # `cargo install --git` cannot fetch from a shallow clone.
          fetch-depth: 0
          persist-credentials: false
      - uses: dtolnay/rust-toolchain@1.95.0
        with:
          targets: aarch64-unknown-linux-gnu, x86_64-pc-windows-gnu
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: sudo make tools
      - run: make release STEPS='source programs packages ports checksums image'
      - run: sudo make release STEPS=installs
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - run: make release STEPS=publish
        env:
          GH_TOKEN: ${{ github.token }}
