# Runs .ci/run for every pull request, and on the main branch, whose cache the pull requests start from.
name: CI

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      # The tests create network namespaces and loop devices, and mount file systems.
      options: --privileged --init --volume /dev:/dev
    # .ci/run ends within 90 minutes. The rest is for the setup and the cache.
    timeout-minutes: 100
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Let git read the checkout, which belongs to the runner's user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install a newer Node.js than Debian's
        uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/cache/restore@v4
        id: cache
        with:
          path: |
            ~/.cache/ullage
            /usr/local/cargo/registry
          # A pull request has the key of its base, so it normally saves no cache that could evict the main branch's.
          key: ullage-${{ github.event.pull_request.base.sha || github.sha }}
          restore-keys: ullage-
      - run: rustup component add clippy rustfmt
      - run: .ci/run
      # A failed test does not affect the build, and the next attempt should not have to repeat it.
      - uses: actions/cache/save@v4
        if: ${{ !cancelled() && steps.cache.outputs.cache-primary-key && steps.cache.outputs.cache-hit != 'true' }}
        with:
          path: |
            ~/.cache/ullage
            /usr/local/cargo/registry
          key: ${{ steps.cache.outputs.cache-primary-key }}
