#!/usr/bin/env bash
# package.sh OUTDIR builds a copy of the project, without tests. It writes OUTDIR/gavel-maven-VERSION.tar.gz, a Maven
# repository with the jars, sources, Javadoc and poms of all modules.
set -euo pipefail
mkdir -p "${1:?usage: package.sh OUTDIR}"
out=$(cd "$1" && pwd)
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

tar -c --exclude target pom.xml LICENSE README.md client jta starter | tar -x -C "$work"
MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC ${MAVEN_OPTS:-}" mvn --batch-mode --quiet -f "$work/pom.xml" deploy \
  -Pjavadoc -Dmaven.test.skip -Dmaven.install.skip -DaltDeploymentRepository="package::file://$work/gavel-maven"
version=$(basename "$work"/gavel-maven/io/github/gavel-tx/gavel-parent/*/)
tar -czf "$out/gavel-maven-$version.tar.gz" -C "$work" gavel-maven
