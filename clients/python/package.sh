#!/usr/bin/env bash
# Builds the source archive, and the wheel from that: package.sh OUTDIR. It leaves no files in the tree.
set -euo pipefail
if [[ $# -ne 1 ]]; then
  echo "usage: $0 OUTDIR" >&2
  exit 2
fi
here=$(dirname "$0")
environment=$(mktemp -d)
trap 'rm -rf "$environment"' EXIT
python3 -m venv "$environment"
"$environment/bin/pip" install --quiet --disable-pip-version-check --no-compile \
  --constraint "$here/tests/requirements.txt" build hatchling

# Without isolation, the version of hatchling is the pinned one.
"$environment/bin/python" -m build --quiet --no-isolation --outdir "$1" "$here"
