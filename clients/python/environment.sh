#!/usr/bin/env bash
# Prints the directory of a virtual environment with tests/requirements.txt, and installs it if it is missing.
# Arguments name further requirement files in tests/. Each set of versions has its own directory.
# It is in build/_clients, which Go leaves out of ./... because of its name.
set -euo pipefail
cd "$(dirname "$0")"
requirements=$(cd tests && cat requirements.txt "$@")
name=python-$(cksum <<<"$requirements" | cut -d ' ' -f 1)
mkdir -p ../../build/_clients
cd -P ../../build/_clients

exec 9>"$name.lock"
flock 9
if [[ ! -e $name/installed ]] || ! "$name/bin/python" -c ''; then
  rm -rf "$name"
  python3 -m venv "$name"
  echo "$requirements" >"$name/requirements.txt"
  "$name/bin/pip" install --quiet --disable-pip-version-check --no-deps --requirement "$name/requirements.txt" >&2
  touch "$name/installed"
fi
echo "$PWD/$name"
