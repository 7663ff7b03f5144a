#!/bin/bash
# Stands in for the entry point of the image postgres. In an empty volume, it creates a superuser and a database with
# the same name. Connections over TCP need a password.
set -eu
export PGDATA=/var/lib/postgresql/data
if [[ ! -e $PGDATA/PG_VERSION ]]; then
  initdb --no-sync --encoding UTF8 --username "$POSTGRES_USER" --pwfile "$POSTGRES_PASSWORD_FILE"
  echo "CREATE DATABASE $POSTGRES_USER" | postgres --single -F postgres
  echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
  echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
fi
exec "$@"
