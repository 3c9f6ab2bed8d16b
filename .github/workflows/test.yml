# Tests every push and pull request. A release calls this workflow, too.
name: Test
on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # A fixed version, because each new clippy has new warnings, and these are errors here.
      image: rust:1.100-bookworm
      # Some tests create network namespaces.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$PWD"
      - uses: ./.github/actions/languages
      - run: .ci/run

  other-systems:
    strategy:
      fail-fast: false
      matrix:
        system: [windows-latest, macos-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 40
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
      - run: cargo build --locked -p zmesh
      - run: .ci/smoke target/debug/zmesh

  # .ci/run does the same for MinGW. The wheel is built with Microsoft's compiler.
  lint-windows:
    runs-on: windows-latest
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal --component clippy --no-self-update
      - run: cargo +1.100 clippy --locked -p zmesh -- -D warnings
        shell: bash

  dependencies:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: EmbarkStudios/cargo-deny-action@v2
