#!/usr/bin/env bash
# Compiles src into dist, unless dist is up to date. It installs the locked compiler if necessary.
set -euo pipefail
cd "$(dirname "$0")"
sources=$(find src tsconfig.json package-lock.json -type f -exec cksum {} + | LC_ALL=C sort)
[[ ! -e dist/.sources || $(<dist/.sources) != "$sources" ]] || exit 0

tools=$(./install.sh tools)
fresh=$(mktemp -d ../../build/_typescript.XXXXXX)
trap 'rm -rf "$fresh"' EXIT
"$tools/.bin/tsc" --typeRoots "$tools/@types" --outDir "$fresh/dist" >&2
echo "$sources" >"$fresh/.sources"

# Parallel builds write the same files. Each file is renamed into place, so a reader never misses one.
mkdir -p dist
find dist -type f ! -name .sources | while read -r file; do
  [[ -e $fresh/$file ]] || rm -f "$file"
done
find "$fresh/dist" -type d | while read -r folder; do
  mkdir -p "${folder#"$fresh"/}"
  mv -f "$folder"/*.* "${folder#"$fresh"/}"
done
mv -f "$fresh/.sources" dist
