#!/usr/bin/env bash
# Compiles the Java code with every warning of javac as an error, against Spring Boot 3.5 and 4. Run it from anywhere.
set -euo pipefail
cd "$(dirname "$0")"
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT

# lint PROFILE DIRECTORY... leaves out two warnings that are about the libraries' jars, and not about this code.
lint() {
  local path
  path=$(driver/classpath.sh "$1")
  shift
  find "$@" -type f -name '*.java' >"$out/sources"
  javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -Xlint:all,-classfile,-path -Werror -proc:none -encoding UTF-8 \
    -d "$out" -cp "$path" "@$out/sources"
}

lint boot3,jta,web,wrappers,mappers client/src jta/src starter/src driver jtachecks/{starter,boot3,mappers} \
  ../../examples/java
lint boot4,jta,web,slices,narayana,atomikos {client,jta,starter}/src/main driver/checks jtachecks/{starter,boot4,peers} \
  ../../examples/java ../../benchmarks/overhead/spring
