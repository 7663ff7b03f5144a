#!/usr/bin/env bash
# Builds the workers with the clients of this clone. The argument is the absolute path of the output directory.
set -euo pipefail
cd "$(dirname "$0")"
root=$(git rev-parse --show-toplevel)
out=${1:?usage: build.sh DIRECTORY}
"$root/scripts/install-tools" peers mariadb-11.8 mysql-8.4
environment=$("$root/clients/python/environment.sh")
libraries=$("$root/clients/typescript/install.sh" driver)
"$root/clients/typescript/build.sh"

rm -rf "${out:?}"/{classes,driver,jars,venv,gavel}
mkdir -p "$out/driver/node_modules/@gavel-tx"
cp run worker.py "$out"
ln -s "$environment" "$out/venv"
ln -s "$root/clients/python/gavel" "$out"

# In a folder with this name, the rules for the client's test driver apply.
cp worker.js "$root"/clients/typescript/driver/package.json "$out/driver"
ln -s "$libraries"/{pg,@types} "$out/driver/node_modules"
ln -s "$root/clients/typescript" "$out/driver/node_modules/@gavel-tx/client"

ln -s "$root/build/_tools/peers" "$out/jars"
javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -Xlint:all,-classfile,-path -Werror -proc:none -encoding UTF-8 \
  -parameters -d "$out/classes" -cp "$out/jars/*" -sourcepath "$(printf %s: "$root"/clients/java/*/src/main/*)" \
  ./*.java
