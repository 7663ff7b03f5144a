# A tag vX.Y.Z becomes a release with the files of `make package` and the image, if all tests pass.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          # The go command takes the binary's version from the tags.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26.x"
          check-latest: true
          # A release is built from the source alone.
          cache: false
      - name: Refuse a tag that is not the version
        run: go run ./cmd/gavel/internal/packaging/release check "$GITHUB_REF_NAME"
      - run: make package
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: build/package
          if-no-files-found: error

  # The image is released as a file for `docker load`. Native runners need no emulator.
  image:
    needs: package
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build, check and save the image
        # Naming the shell turns pipefail on.
        shell: bash
        env:
          ARCH: ${{ matrix.arch }}
        run: |
          image=gavel:$GITHUB_REF_NAME
          docker build -f deploy/Dockerfile -t "$image" -t gavel:dev --build-arg VERSION="$GITHUB_REF_NAME" .
          docker run --rm "$image" --version | grep -F "$GITHUB_REF_NAME"
          docker tag gavel:dev gavel:dev-init # for docker-compose.yml
          docker save "$image" gavel:dev gavel:dev-init | gzip >"gavel-image_${GITHUB_REF_NAME}_linux_$ARCH.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: packages-image-${{ matrix.arch }}
          path: gavel-image_*.tar.gz
          if-no-files-found: error

  gate:
    needs: package
    uses: ./.github/workflows/gate.yaml

  test-release:
    needs: package
    uses: ./.github/workflows/soak.yaml
    with:
      targets: '["test-release"]'

  # The only job that may write runs no code of the repository.
  publish:
    needs: [package, image, gate, test-release]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: packages*
          merge-multiple: true
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sums=$(sha256sum -- *)
          echo "$sums" > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "gavel $GITHUB_REF_NAME" \
            --notes "See [CHANGELOG.md]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)." ./*
