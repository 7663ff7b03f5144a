#!/usr/bin/env bash
# Checks the client, its tests and its driver with ruff, import-linter and mypy. Run it from anywhere.
set -euo pipefail
cd "$(dirname "$0")"
environment=$(./environment.sh)

"$environment/bin/ruff" check --quiet --no-cache . ../../benchmarks/overhead
"$environment/bin/ruff" format --quiet --no-cache --diff . ../../benchmarks/overhead
if ! report=$("$environment/bin/lint-imports" --no-cache); then
  echo "$report" >&2
  exit 1
fi
"$environment/bin/mypy" --no-error-summary --cache-dir "$environment/mypy-cache"
