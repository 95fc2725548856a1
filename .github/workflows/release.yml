# Builds the packages and the image for a tag. The upgrade in a virtual machine is left to `make release` before tagging.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  IMAGE: ghcr.io/${{ github.repository }}
  DOWNLOADS: ${{ github.server_url }}/${{ github.repository }}/releases/tag/${{ github.ref_name }}

jobs:
  tests:
    uses: ./.github/workflows/tests.yml

  packages:
    needs: tests
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # The programs need the builder's C library or a newer one. Trying the package takes namespaces and mounts.
    container:
      image: buildpack-deps:bookworm
      options: --privileged --init
    env:
      TAG: ${{ github.ref_name }}
    outputs:
      upload: ${{ steps.upload.outcome }}
    steps:
      - uses: actions/checkout@v5
        with:
          # `cargo install --git` cannot fetch from a shallow clone.
          fetch-depth: 0
          persist-credentials: false
      # Git and Cargo refuse a repository of another user.
      - run: chown -R root:root .
      - uses: dtolnay/rust-toolchain@1.95.0
        with:
          targets: aarch64-unknown-linux-gnu, x86_64-pc-windows-gnu
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - run: make tools
      - id: amd64
        run: make release STEPS='source programs packages installs'
      # A port that fails or hangs fails this job, but the other packages are still published.
      - run: make release STEPS=arm64
        timeout-minutes: 120
      - run: make release STEPS=windows
        if: ${{ !cancelled() && steps.amd64.outcome == 'success' }}
        timeout-minutes: 90
      - id: upload
        uses: actions/upload-artifact@v6
        if: ${{ !cancelled() && steps.amd64.outcome == 'success' }}
        with:
          name: packages
          path: dist/release
          if-no-files-found: error

  macos:
    needs: tests
    runs-on: macos-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: dtolnay/rust-toolchain@1.95.0
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: make client
      - run: make zip CLIENT=aarch64-apple-darwin DIST=dist/release
      - uses: actions/upload-artifact@v6
        with:
          name: macos
          path: dist/release
          if-no-files-found: error

  publish:
    needs: [packages, macos]
    if: ${{ !cancelled() && needs.packages.outputs.upload == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          path: dist/release
          merge-multiple: true
      - uses: docker/setup-qemu-action@v4
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - run: make release STEPS='checksums image publish'
        env:
          GH_TOKEN: ${{ github.token }}
