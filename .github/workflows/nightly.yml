# The trials that are too long for every push, or draw new seeds. A release calls some of them.
name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
    inputs:
      targets:
        description: Targets of make, as a JSON list
        type: string
      variables:
        description: Variables for make
        type: string
permissions:
  contents: read

jobs:
  trial:
    strategy:
      fail-fast: false
      matrix:
        target: >-
          ${{ fromJSON(inputs.targets || '[
          "test-long", "test-upgrade", "test-three-hosts", "sim-edges", "sim-fleet",
          "chaos", "test-power", "test-memory", "test-full", "test-year",
          "test-operations", "test-findings", "test-watchers", "test-week",
          "test-edges", "test-firewalls", "test-many-edges", "test-gunicorn"
          ]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      # The version of test.yml, because test-long runs clippy.
      image: rust:1.100-bookworm
      # Some tests create network namespaces.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade test builds earlier releases.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - uses: ./.github/actions/languages
      - run: make setup ${{ matrix.target }} ${{ inputs.variables }}
        env:
          CARGO_INCREMENTAL: 0
          CARGO_PROFILE_DEV_DEBUG: 0
