#!/usr/bin/env bash
# Prints a directory with the transaction tests from the source distribution of the pinned Django.
set -euo pipefail
cd "$(dirname "$0")"
environment=$(../environment.sh)
version=$(sed -n 's/^Django==//p' requirements.txt)
cd "$environment/.."

exec 9>django.lock
flock 9
archive=django-$version.tar.gz
if [[ ! -e $archive ]]; then
  "$environment/bin/python" -m pip download --quiet --disable-pip-version-check --no-deps --no-binary Django \
    "Django==$version" >&2
fi
tar --extract --file "$archive" "django-$version"/tests/{transactions,transaction_hooks}
echo "$PWD/django-$version/tests"
