name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        step: [check, quick, medium, production, postgres, newest-python]
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The compatibility tests run released commits.
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: mamba-org/setup-micromamba@v2 # It installs etcd, PostgreSQL and other programs.
      - run: .ci/run ${{ matrix.step }}

  macos:
    runs-on: macos-latest
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The compatibility tests run released commits.
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - run: make check
      - run: make test MARK="not slow"

  # The server and the Makefile need a POSIX system, so Windows runs the tests that need neither.
  sdk-on-windows:
    runs-on: windows-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - run: python -m pip install ./sdk pytest pytest-asyncio pytest-timeout hypothesis
      - run: >-
          python -m pytest --confcutdir tests/sdk -m "not slow and not process"
          tests/sdk/test_arguments.py tests/sdk/test_codec.py tests/sdk/test_copy.py
          tests/sdk/connection/test_protocol_state.py tests/sdk/connection/test_renewal.py
