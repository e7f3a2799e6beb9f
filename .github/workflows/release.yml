# Runs both tiers of checks, builds the packages on each system, and tests them there. The result is an artifact; nothing is published.
name: release

on:
  push:
    tags: ['v*']
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { tier: first, command: .ci/run }
          - { tier: full, command: cargo xtask full }
    name: ${{ matrix.tier }} tier
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # The checks install Debian's packages, and boot machines in namespaces.
    container: { image: 'node:26-bookworm', options: --privileged --init }
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # Chaos builds the last release from the history.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      - uses: dtolnay/rust-toolchain@1.100.1
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: ${{ matrix.command }}

  build:
    needs: check
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-x64-gnu, runner: ubuntu-24.04 }
          - { platform: linux-x64-musl, runner: ubuntu-24.04 }
          - { platform: linux-arm64-gnu, runner: ubuntu-24.04-arm }
          - { platform: linux-arm64-musl, runner: ubuntu-24.04-arm }
          - { platform: darwin-arm64, runner: macos-15 }
          - { platform: darwin-x64, runner: macos-15-intel }
          - { platform: win32-x64, runner: windows-2025 }
    name: ${{ matrix.platform }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - if: runner.os == 'Linux'
        uses: mamba-org/setup-micromamba@v2
      - run: rustup default 1.100.1
      - run: cargo xtask release ${{ matrix.platform }}
      - if: ${{ !endsWith(matrix.platform, '-musl') }}
        run: cargo xtask release ${{ matrix.platform }} --test
      - if: endsWith(matrix.platform, '-musl')
        run: >-
          docker run --rm --volume "$PWD:/conflux:ro" --workdir /conflux
          --env PLATFORM=${{ matrix.platform }} --env PACKAGES=/conflux/target/packages
          node:26-alpine node --test xtask/src/release/platform.test.mjs
      - uses: actions/upload-artifact@v5
        with:
          name: ${{ matrix.platform }}
          path: target/packages

  collect:
    needs: build
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/download-artifact@v6
        with:
          path: parts
      # Each part has the main package. Take that of Linux, whose files have their modes.
      - run: |
          mkdir packages
          for part in parts/* parts/linux-x64-gnu; do cp -r "$part/." packages; done
          cat parts/*/SHA256SUMS > packages/SHA256SUMS
          cd packages && sha256sum --check SHA256SUMS
      - uses: actions/upload-artifact@v5
        with:
          name: packages
          path: packages
