#!/usr/bin/env bash
# Checks the workers with the tools and rules of the clients: javac's warnings, ruff, mypy, tsc and eslint.
set -euo pipefail
cd "$(dirname "$0")"
clients=$(git rev-parse --show-toplevel)/clients
tools=$("$clients/typescript/install.sh" tools)
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
./build.sh "$out"
cd "$out"

cp "$clients/python/pyproject.toml" .
venv/bin/ruff check --quiet --no-cache worker.py
venv/bin/ruff format --quiet --no-cache --diff worker.py
venv/bin/mypy --platform linux --no-error-summary --follow-imports silent --cache-dir venv/mypy-cache/peers worker.py

ln -s "$tools" node_modules
cp "$clients"/typescript/{eslint.config.*,package.json} .
cp "$clients/typescript/driver/tsconfig.json" driver
node_modules/.bin/tsc --project driver
node_modules/.bin/eslint driver/worker.js
