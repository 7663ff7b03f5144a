#!/usr/bin/env bash
# Prints the class path of a profile of pom.xml: boot3 or boot4. Maven runs only if the file has changed, or a jar is
# gone. Several processes may do so at once.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
build=$here/../../../build/_clients/java
mkdir -p "$build"
build=$(cd -P "$build" && pwd)
cached=$build/$1-$(cksum <"$here/pom.xml" | cut -d ' ' -f 1).classpath

is_complete() {
  [[ -s $cached ]] && tr : '\0' <"$cached" | xargs -0 ls >/dev/null 2>&1
}

exec 9>"$build/maven.lock"
if ! is_complete && flock 9 && ! is_complete; then
  MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC ${MAVEN_OPTS:-}" mvn --batch-mode --quiet -f "$here/pom.xml" -P "$1" \
    -Dmaven.repo.local="$build/repository" -Dmdep.outputFile="$cached.new" \
    org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath >&2
  mv "$cached.new" "$cached"
fi
cat "$cached"
