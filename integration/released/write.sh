#!/usr/bin/env bash
# Records a release, for the comparison with later trees. Add it to internal/testutil/releases, and
# then run:
#
#   make tools
#   integration/released/write.sh VERSION
#
# The release's own code writes the record, in a temporary clone that gets this package and its
# tools. So this package can use only test utilities that the release has. If the release is
# compatible with the previous record of commands, settings, routes and protos, the new record
# replaces it. The stored data of all releases stays.
#
# Review testdata, and commit it.
set -euo pipefail
[[ $# -eq 1 ]] || { echo "usage: write.sh VERSION" >&2; exit 2; }
version=$1
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

list=internal/testutil/releases
commit=$(awk -F'"' -v version="$version" '$2 == version { print $4 }' $list/releases.go)
[[ -n $commit ]] || { echo "write.sh: add $version to $list/releases.go first" >&2; exit 2; }

clone=$(mktemp -d)
trap 'rm -rf "$clone"' EXIT
git clone --quiet --shared --no-checkout . "$clone"
git -C "$clone" checkout --quiet "$commit"
for part in integration/released $list proto/tools proto/buf.yaml; do
  rm -rf "${clone:?}/$part"
  cp -r "$part" "$clone/$part"
done
mkdir "$clone/build"
ln -s "$PWD"/build/{_tools,_clients} "$clone/build/"

# The skipped tests record nothing, because they take their files from git.
(cd "$clone" && go test -tags integration -vet=off -count=1 -timeout 30m ./integration/released \
  -skip '^(TestReleased|TestStoredDevData$)' -write "$version")
rm -rf integration/released/testdata
cp -r "$clone/integration/released/testdata" integration/released/
