# Every night: the long form of each kind of test, and known vulnerabilities of the dependencies.
name: soak

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      duration:
        description: How long to soak, at most 5h
        default: 3h

permissions:
  contents: read

jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 355
    steps:
      - uses: actions/checkout@v5
        with:
          # Tests build released commits.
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
      # git refuses a clone of another user, and sudo resets the PATH, which has Go and micromamba.
      - name: Install what the tests run
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo env "PATH=$PATH" .ci/run --install
      - name: Soak
        env:
          DURATION: ${{ inputs.duration || '3h' }}
        run: sudo env "PATH=$PATH" make soak DURATION="$DURATION"
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: soak
          path: |
            build/soak
            **/testdata/rapid

  vulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26.x"
          check-latest: true
      - run: make vulncheck
