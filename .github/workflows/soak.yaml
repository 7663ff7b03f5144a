# Every night: the long form of each kind of test, and known vulnerabilities of the dependencies.
name: soak

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
    inputs:
      targets:
        description: The make targets, as a JSON list.
        type: string
        required: true

permissions:
  contents: read

jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 355
    strategy:
      fail-fast: false
      matrix:
        target: ${{ fromJSON(inputs.targets || '["cross", "test-race", "soak", "soak-long", "soak-race"]') }}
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
        run: sudo env "PATH=$PATH" make ${{ matrix.target }}
      # The upload searches the whole clone, and fails at a directory that only root may read.
      - if: failure()
        run: sudo chown -R "$USER" .
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.target }}
          path: |
            build/*.json
            **/testdata/rapid

  vulncheck:
    if: ${{ !inputs.targets }}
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
