# The gate: what every change must pass. It is `.ci/run`, as on a developer's machine.
name: gate

on:
  push:
    branches: [main]
  pull_request:
  # A release runs the gate first.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: gate-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          # Tests build released commits, and compare changed lines with main.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26.x"
          check-latest: true
          # The caches that this action saves are not those of root.
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # Root installs packages and makes network namespaces. git refuses a clone of another user, and
      # sudo resets the PATH, which has Go and micromamba.
      - name: Run the gate
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo env "PATH=$PATH" .ci/run
      # The logs of servers are private to root.
      - if: failure()
        run: sudo chmod -R a+rX build
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: gate
          path: |
            build/*.json
            build/*.log
