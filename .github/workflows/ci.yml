# Checks each change, and runs the slowest checks once a week. For a tag, or on request, it also
# checks and builds a release. It publishes nothing.
name: CI

on:
  pull_request:
  push:
    branches: [main]
    tags: ["v*"]
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

env:
  AWS_EC2_METADATA_DISABLED: "true"
  RUSTUP_TOOLCHAIN: "1.95"

jobs:
  linux:
    if: github.event_name != 'schedule'
    strategy:
      fail-fast: false
      matrix:
        part: [lints, core, other_crates, python_package, worker]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The scripts need root and Debian's packages. Their tests create networks and mount file systems.
    container: &debian
      image: buildpack-deps:bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.part }}
      - run: .ci/run ${{ matrix.part }}

  check-release:
    if: github.ref_type == 'tag' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container: *debian
    steps:
      - uses: actions/checkout@v5
        with:
          # The mutations are chosen by the changes since the last release.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
        with:
          cache: check-release
      - run: scripts/check-release

  weekly:
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        check: [newest_versions, all_mutations]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container: *debian
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.check }}
      - run: scripts/check-release ${{ matrix.check }}

  macos:
    if: github.event_name != 'schedule'
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install --profile minimal "$RUSTUP_TOOLCHAIN"
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: cargo test --workspace --locked
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: rustup component add clippy rustfmt
      - run: scripts/test-python

  release:
    if: github.ref_type == 'tag' || github.event_name == 'workflow_dispatch'
    needs: [linux, macos, check-release]
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: rustup toolchain install --profile minimal "$RUSTUP_TOOLCHAIN"
      - run: scripts/release
      - name: Run the installed Debian package in the container
        if: runner.os == 'Linux'
        run: |
          docker build --file scripts/packaging/Containerfile --tag leasehold target/dist
          docker run --rm --init leasehold demo --input /usr/share/doc
      - uses: actions/upload-artifact@v6
        with:
          name: leasehold-${{ runner.os }}-${{ runner.arch }}
          path: target/dist
          if-no-files-found: error
