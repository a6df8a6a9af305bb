# Runs the gate for each change, and all suites each night and before a release. xtask/suites.toml lists the suites.
name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        # One job cannot run all suites within its six hours.
        command: >-
          ${{ fromJSON((github.event_name == 'pull_request' || (github.event_name == 'push' && github.ref_type == 'branch'))
          && '[".ci/run"]'
          || '["cargo xtask test --all --shard 1/4", "cargo xtask test --all --shard 2/4",
          "cargo xtask test --all --shard 3/4", "cargo xtask test --all --shard 4/4"]') }}
    runs-on: ubuntu-24.04
    # Suites install Debian's packages, mount file systems, and make network namespaces.
    container:
      image: rust:bookworm
      options: --privileged --init
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with:
          # The gate orders suites by their commits, and the suite `versions` builds an older program.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global --add safe.directory "$PWD"
      - run: ${{ matrix.command }}
