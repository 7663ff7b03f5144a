#!/usr/bin/env bash
# Builds the package for npm into a directory.
set -euo pipefail
mkdir -p "${1:?usage: $0 OUTDIR}"
out=$(cd "$1" && pwd)
cd "$(dirname "$0")"
./build.sh
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
cp -r LICENSE README.md dist package.json "$copy"
cd "$copy"
npm pkg delete scripts # They need the sources.
npm pack --loglevel error --pack-destination "$out"
