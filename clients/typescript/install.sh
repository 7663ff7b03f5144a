#!/usr/bin/env bash
# Installs the locked packages of the client's tools (tools), its driver (driver), further libraries (orms), their newest
# versions (newest), Vitest (runners), the tracers (soak) or the NestJS example (stock) below build/_clients, unless they
# are there, and prints the path of their node_modules.
set -euo pipefail
cd "$(dirname "$0")"
case ${1-} in
tools) files=(package.json package-lock.json) ;;
driver) files=(driver/package.json driver/package-lock.json driver/schema.prisma) ;;
orms | newest | runners | soak) files=(driver/"$1"/package{,-lock}.json) ;;
stock) files=(../../examples/shop/stock/package{,-lock}.json) ;;
*)
  echo "usage: $0 tools|driver|orms|newest|runners|soak|stock" >&2
  exit 2
  ;;
esac
build=$(cd ../.. && pwd)/build/_clients
installed=$build/typescript-$1-$(cat "${files[@]}" | cksum | cut -d' ' -f1)

if [[ ! -e $installed ]]; then
  mkdir -p "$build"
  fresh=$(mktemp -d "$installed.XXXXXX")
  trap '[[ $installed -ef $fresh ]] || rm -rf "$fresh"' EXIT
  cp "${files[@]}" "$fresh"
  cd "$fresh"
  npm ci --include dev --ignore-scripts --no-audit --no-fund --prefer-offline --fetch-retries 5 --loglevel error >&2
  if [[ $1 == driver ]]; then
    # Only migrations use the schema engine. Prisma would download it, and look for updates.
    PRISMA_SCHEMA_ENGINE_BINARY=$(type -P false) CHECKPOINT_DISABLE=1 \
      node_modules/.bin/prisma generate --no-hints --schema schema.prisma >&2
  fi
  # The link appears at once. If another process was faster, its packages stay.
  ln -sn "$(basename "$fresh")" "$installed" 2>/dev/null || [[ -e $installed ]]
fi
echo "$installed/node_modules"
