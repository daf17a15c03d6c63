name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    strategy:
      fail-fast: false
      matrix:
        arguments:
          - ci
          - test-nightly PARTS=simulator
          - test-nightly PARTS=mutations
          - test-nightly PARTS=fuzzing
          - test-nightly PARTS=drills
          - test-nightly PARTS=recipes
          - test-nightly PARTS=postgres
          - test-nightly PARTS=etcd
          - test-nightly PARTS=programs
          - test-nightly PARTS=agent
          - test-nightly PARTS=leaks
          - test-nightly PARTS=variants
          - test-nightly PARTS=kubernetes
          - test-nightly PARTS=kubernetes-login
          - test-nightly PARTS=coverage
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The compatibility tests run released commits.
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: mamba-org/setup-micromamba@v2 # It installs etcd, PostgreSQL and other programs.
      - run: make ${{ matrix.arguments }}

  image:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      # Building and starting the image need root, and git must then accept the runner's checkout.
      - run: sudo git config --global --add safe.directory "$PWD"
      - run: sudo env "PATH=$PATH" make test-nightly PARTS=image

  install:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      # This job uses the system's Python, because the test hides /opt, where setup-python installs.
      - run: sudo git config --global --add safe.directory "$PWD"
      - run: sudo env "PATH=$PATH" make test-nightly PARTS=install
