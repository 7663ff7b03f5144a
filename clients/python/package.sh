#!/usr/bin/env bash
# Builds the source archive, and the wheel from that: package.sh OUTDIR. It leaves no files in the tree.
set -euo pipefail
if [[ $# -ne 1 ]]; then
  echo "usage: $0 OUTDIR" >&2
  exit 2
fi
here=$(dirname "$0")
environment=$("$here/environment.sh")

# Without isolation, the version of hatchling is the pinned one.
"$environment/bin/python" -m build --quiet --no-isolation --outdir "$1" "$here"
