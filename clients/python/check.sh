#!/usr/bin/env bash
# Checks the client, its tests and its driver with ruff and mypy. Run it from anywhere.
set -euo pipefail
cd "$(dirname "$0")"
environment=$(./environment.sh)

"$environment/bin/ruff" check --quiet --no-cache .
"$environment/bin/ruff" format --quiet --no-cache --diff .
"$environment/bin/mypy" --no-error-summary --cache-dir "$environment/mypy-cache"
