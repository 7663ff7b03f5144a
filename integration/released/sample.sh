#!/usr/bin/env bash
# Prints a sample of a commit's examples and tests of the public API, as one text. write.sh stores it as programs.txt,
# and TestReleasedPrograms in integration/clients runs it. Paths that the commit lacks are left out.
set -euo pipefail
commit=${1:?usage: sample.sh COMMIT}
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

paths=(
  examples/pgx/main.go client/{fakes,commit,doubt}_test.go
  examples/python/transfer_{psycopg,sqlalchemy}.py clients/python/tests/misuse/{banks,test_blocking}.py
  examples/node/transfer-pg.mjs clients/typescript/driver/{package.json,mistakes.test.js,libraries}
  {examples/java,clients/java/frozen}/Transfer{Jdbc,Spring}.java clients/java/driver/{checks,user/src}
)
# Version 0.2.0 has only tests with an imitated coordinator.
if [[ -z $(git ls-tree "$commit" clients/python/tests/misuse) ]]; then
  paths+=(clients/python/tests clients/typescript/test)
fi

git ls-tree -r --name-only "$commit" "${paths[@]}" | while IFS= read -r file; do
  echo "-- $file --"
  git show "$commit:$file"
done
