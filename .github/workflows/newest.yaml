# Every week: the clients' contract on the newest release of each library.
name: newest

on:
  schedule:
    - cron: "43 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  contract:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26.x"
          check-latest: true
          # The caches that this action saves are not those of root.
          cache: false
      # The newest libraries may need newer runtimes than the distribution has.
      - uses: actions/setup-python@v6
        with:
          python-version: "3.x"
      - uses: actions/setup-node@v5
        with:
          node-version: lts/*
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # git refuses a clone of another user, and sudo resets the PATH, which has Go and micromamba.
      - name: Install what the tests run
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo env "PATH=$PATH" .ci/run --install
      - name: Run the contract
        run: sudo env "PATH=$PATH" make soak-newest
