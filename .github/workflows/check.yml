# Runs the first tier of checks for each pull request, and for each push to main.
name: check

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

# A new push makes the running check of its pull request obsolete.
concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  first-tier:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The checks install Debian's packages, and create namespaces.
    container: { image: 'node:26-bookworm', options: --privileged --init }
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - uses: dtolnay/rust-toolchain@1.100.1
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
