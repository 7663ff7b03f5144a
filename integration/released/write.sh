#!/usr/bin/env bash
# Writes down a released state, for the comparison with later trees:
#
#   integration/released/write.sh COMMIT NAME
#
# The tree of the commit writes it, with the comparison and the tools of this one, in a temporary
# clone. So this package can use only helpers that the commit has. Review the result in
# integration/released/testdata/NAME, and commit it.
set -euo pipefail
[[ $# -eq 2 ]] || { echo "usage: write.sh COMMIT NAME" >&2; exit 2; }
commit=$1 name=$2
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

clone=$(mktemp -d)
trap 'rm -rf "$clone"' EXIT
git clone --quiet --shared --no-checkout . "$clone"
git -C "$clone" checkout --quiet "$commit"
for part in integration/released proto/tools proto/buf.yaml; do
  rm -rf "${clone:?}/$part"
  cp -r "$part" "$clone/$part"
done

(cd "$clone" && go test -tags integration -vet=off -count=1 -timeout 30m ./integration/released \
  -write "$name")
rm -rf "integration/released/testdata/$name"
cp -r "$clone/integration/released/testdata/$name" integration/released/testdata/
integration/released/sample.sh "$commit" >"integration/released/testdata/$name/programs.txt"
