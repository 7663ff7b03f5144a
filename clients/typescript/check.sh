#!/usr/bin/env bash
# Checks the client, its tests and its driver with tsc and eslint, and the package with publint and attw. It also rejects
# import cycles, and imports against the layers of eslint.config.mjs. It works on a copy.
set -euo pipefail
cd "$(dirname "$0")"
tools=$(./install.sh tools)
libraries=$(./install.sh driver)
./build.sh
cmp LICENSE ../../LICENSE

copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
tar -c --exclude node_modules . | tar -x -C "$copy"
cd "$copy"
ln -s "$tools" node_modules
ln -s "$libraries" driver/node_modules

node_modules/.bin/tsc --project driver
node_modules/.bin/eslint .

# tsort fails on a cycle, and names its modules. Imports of types count too.
grep -rPo '(from|import) "\K\.[^"]*(?=\.js")' src | while IFS=: read -r file target; do
  echo "$file $(realpath --relative-to=. "${file%/*}/$target.ts")"
done | tsort >/dev/null

package=$(./package.sh .)
node_modules/.bin/publint run --strict "$package"
node_modules/.bin/attw --no-definitely-typed --format ascii "$package"
