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
        part:
          - on-postgres
          - simulator
          - seeds
          - schedules
          - raft
          - mutations
          - fuzzing
          - applications
          - postgres
          - etcd
          - programs
          - agent
          - leaks
          - variants
          - pythons
          - newest-libraries
          - coverage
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
      - run: .ci/nightly ${{ matrix.part }}

  # These parts start containers, mount file systems or create namespaces.
  as-root:
    strategy:
      fail-fast: false
      matrix:
        part:
          - server
          - clients
          - dashboard
          - manual
          - compat
          - production
          - recoveries
          - member-states
          - incidents
          - drills
          - consumer-drills
          - worker-drill
          - shards
          - postgres-drills
          - etcd-drill
          - fleet
          - overload
          - availability
          - rehearsal
          - recipes
          - containers
          - install
          - platforms
    # The part `containers` needs a self-hosted runner with cgroup v1, and with this label.
    runs-on: ${{ matrix.part == 'containers' && 'cgroup-v1' || 'ubuntu-latest' }}
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The rehearsal upgrades from the previous release.
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: mamba-org/setup-micromamba@v2
      # Otherwise Git refuses to let root use the runner's checkout.
      - run: sudo git config --global --add safe.directory "$PWD"
      - run: sudo env "PATH=$PATH" .ci/nightly ${{ matrix.part }}
