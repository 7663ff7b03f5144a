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
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          # Tests build released commits, and compare changed lines with a release.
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
      # The gate's home directory has the caches of Go, golangci-lint, npm and pip.
      - run: sudo install -d -o "$USER" /var/cache/gavel-home /var/cache/gavel-tools
      - uses: actions/cache@v4
        with:
          path: |
            /var/cache/gavel-home
            /var/cache/gavel-tools
          key: gate-${{ github.sha }}
          restore-keys: gate-
      # Root installs packages and makes network namespaces. git refuses a clone of another user, and
      # sudo resets the PATH, which has Go and micromamba.
      - name: Run the gate
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo chown -R root /var/cache/gavel-home /var/cache/gavel-tools
          sudo env "PATH=$PATH" HOME=/var/cache/gavel-home .ci/run
      # The steps that upload and save do not run as root.
      - if: always()
        run: sudo chown -R "$USER" . /var/cache/gavel-home /var/cache/gavel-tools
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: gate
          path: |
            build/*.json
            build/*.log
