#!/usr/bin/env bash
# package.sh [GOOS/GOARCH…] builds what users install, in build/package. Each platform gets a tar.gz, a wheel, an
# npm package and a Maven artifact, and Linux also gets a deb and an rpm. The default is the platform of `go env`.
# Run it from anywhere. No date comes from the clock, so two builds of one commit are the same to the byte.
# An empty SYSTEM_PACKAGES leaves out the deb and the rpm, and keeps the clients in build/package.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The clone may belong to somebody else than who builds.
export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=safe.directory GIT_CONFIG_VALUE_0="$PWD"
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH

packages=build/package stage=build/stage
system_packages=${SYSTEM_PACKAGES-deb rpm}
[[ -z $system_packages ]] || rm -rf "$packages"
rm -rf "$stage" "$packages"/gavel_[0-9]*.tar.gz
mkdir -p "$packages"

# license FOLDER NAME prints the licenses of a module, which binaries of it must carry along.
license() {
  local file found=
  for file in "$1"/{LICENSE,LICENCE,COPYING,NOTICE}*; do
    [[ -f "$file" ]] || continue
    found=1
    printf '\n==== %s: %s\n\n' "$2" "${file##*/}"
    cat "$file"
  done
  [[ -n "$found" ]] || { echo "package: $2 has no license" >&2; return 1; }
}

for platform in "${@:-$(go env GOOS)/$(go env GOARCH)}"; do
  export GOOS=${platform%/*} GOARCH=${platform#*/}
  mkdir "$stage"
  CGO_ENABLED=0 go build -trimpath -buildvcs=true -ldflags='-s -w' -o "$stage/" ./cmd/gavel
  # The binary may be for another platform, so it is read, not run.
  VERSION=$(env -u GOOS -u GOARCH go run ./cmd/gavel/internal/packaging/release version "$stage"/gavel*)
  export VERSION

  env -u GOOS -u GOARCH go run ./cmd/gavel/internal/packaging/pages "$stage"

  # Everything that is linked, and Go itself.
  modules=$(go list -deps -f '{{with .Module}}{{if not .Main}}{{.Dir}} {{.Path}}@{{.Version}}{{end}}{{end}}' \
    ./cmd/gavel | sort -u)
  {
    echo "gavel holds the following software."
    license "$(go env GOROOT)" "Go $(go env GOVERSION)"
    while read -r folder name; do license "$folder" "$name"; done <<<"$modules"
  } >"$stage/NOTICES"
  cp LICENSE "$stage/"

  name="gavel_${VERSION}_${GOOS}_$GOARCH"
  tar --create --gzip --file "$packages/$name.tar.gz" --directory "$stage" --transform "s,^\.,$name," \
    --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX .
  env -u GOOS -u GOARCH go run ./cmd/gavel/internal/packaging/wrap "$platform" "$stage" "$packages"

  if [[ "$GOOS" == linux ]]; then
    gzip -9n "$stage"/man/*.1
    for kind in $system_packages; do
      env -u GOOS -u GOARCH ARCH="$GOARCH" go tool -modfile=deploy/tools/go.mod nfpm package \
        --config deploy/package/nfpm.yaml --packager "$kind" --target "$packages/"
    done
  fi
  rm -r "$stage"
done
ls -l "$packages"
