# Move money between two PostgreSQL servers in one transaction. You need Docker 25 or later and curl, but no Go.
# Start everything. The first run compiles gavel inside the image, which takes a few minutes:
#
#   docker compose up --build --wait --remove-orphans
#
# alice has 1000 at bank_a, and bob has 1000 at bank_b. Paste this line to move 30:
#
#   curl -sS http://127.0.0.1:7441/gavel.v1.TransactionService/ExecuteTransaction -H 'Content-Type: application/json' -d '{"statements": [{"resource": "bank_a", "sql": "UPDATE acct SET bal = bal - $1 WHERE id = $2 RETURNING bal", "args": [30, "alice"], "expectRows": 1}, {"resource": "bank_b", "sql": "UPDATE acct SET bal = bal + $1 WHERE id = $2 RETURNING bal", "args": [30, "bob"], "expectRows": 1}]}'
#
# The response has OUTCOME_COMMITTED and the new balances, 970 and 1030. Now replace bob with carol, who has no
# account: the transaction rolls back, and alice keeps her money. The console at http://127.0.0.1:7441 shows both
# transactions. gavel's commands run in the coordinator's container:
#
#   docker compose exec -T coordinator gavel status
#
# To continue with docs/guides/http.md or your own program, set these variables:
#
#   export GAVEL_ADDR=127.0.0.1:7440 GAVEL_URL=http://127.0.0.1:7441
#   export BANK_A="postgres://teller:$(docker compose exec -T bank-a cat /secrets/teller-password </dev/null)@127.0.0.1:5440/bank"
#   export BANK_B="postgres://teller:$(docker compose exec -T bank-b cat /secrets/teller-password </dev/null)@127.0.0.1:5441/bank"
#
# `docker compose down` keeps the data, and `docker compose down -v` deletes it.
#
# This is for trying things out. There is no TLS, and every user of this machine can send SQL as the role teller.
name: gavel

x-gavel: &gavel
  image: gavel:dev
  build:
    context: .
    dockerfile: deploy/Dockerfile
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # The coordinator exits when a write to its log fails, because only a fresh start may trust the disk again.
  # Docker restarts it after an exit or a crash, but not after `docker kill` or `docker stop`.
  restart: unless-stopped
  stop_grace_period: 30s

x-postgres: &postgres
  image: postgres:15
  # Two-phase commit is off in PostgreSQL unless this says how many branches may be prepared at once.
  command: ["postgres", "-c", "max_prepared_transactions=200"]
  restart: unless-stopped
  # A prepared branch is on disk: a fast shutdown loses nothing, and the next start finds it.
  stop_grace_period: 60s
  shm_size: 128m

x-health: &health
  interval: 5s
  timeout: 3s
  retries: 20
  start_period: 30s
  start_interval: 1s

x-psql: &psql
  image: postgres:15
  restart: "no"
  entrypoint: ["bash", "-euc"]
  tmpfs: [/var/lib/postgresql/data]
  environment: {PGUSER: bank, PGDATABASE: bank}
  volumes:
    - secret_a:/secrets/bank_a:ro
    - secret_b:/secrets/bank_b:ro
  networks: [bank_a, bank_b]

services:
  # Creates random passwords, once: for the administrator bank, and for the application's role teller.
  secrets:
    image: postgres:15
    restart: "no"
    network_mode: none
    # Hides the image's volume, which `down` would leave behind.
    tmpfs: [/var/lib/postgresql/data]
    entrypoint: ["bash", "-euc"]
    command:
      - |
        umask 077
        create_login() { # ROLE PASSWORD_FILE URL_FILE
          [ ! -e "$$3" ] || return 0
          password=$$(head -c 24 /dev/urandom | base64 | tr +/ -_)
          printf %s "$$password" > "$$2"
          printf 'postgres://%s:%s@%s:5432/bank?sslmode=disable' "$$1" "$$password" "$${bank/_/-}" > url.new
          chown postgres "$$2"
          chown 65532 url.new
          mv url.new "$$3"
        }
        for bank in bank_a bank_b; do
          cd "/secrets/$$bank"
          create_login teller teller-password teller-dsn
          create_login bank password dsn
        done
        chmod 0711 /secrets/bank_a /secrets/bank_b
        chown 65532 /settings
    volumes:
      - secret_a:/secrets/bank_a
      - secret_b:/secrets/bank_b
      - settings:/settings

  bank-a:
    <<: *postgres
    environment:
      POSTGRES_USER: bank
      POSTGRES_PASSWORD_FILE: /secrets/password
    depends_on:
      secrets: {condition: service_completed_successfully}
    # By TCP: while the image prepares a new database, its server answers on the unix socket only.
    healthcheck:
      <<: *health
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "bank", "-d", "bank"]
    ports: ["127.0.0.1:5440:5432"]
    volumes:
      - bank_a:/var/lib/postgresql/data
      - secret_a:/secrets:ro
    networks: [bank_a]

  bank-b:
    <<: *postgres
    environment:
      POSTGRES_USER: bank
      POSTGRES_PASSWORD_FILE: /secrets/password
    depends_on:
      secrets: {condition: service_completed_successfully}
    healthcheck:
      <<: *health
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "bank", "-d", "bank"]
    ports: ["127.0.0.1:5441:5432"]
    volumes:
      - bank_b:/var/lib/postgresql/data
      - secret_b:/secrets:ro
    networks: [bank_b]

  # Creates the application's role and its table, unless they exist.
  accounts:
    <<: *psql
    command:
      - |
        for account in a:alice b:bob; do
          cd "/secrets/bank_$${account%:*}"
          PGPASSWORD=$$(cat password) psql -h "bank-$${account%:*}" -q1 -v ON_ERROR_STOP=1 -v id="$${account#*:}" -f - <<'SQL'
            SELECT to_regrole('teller') IS NULL AS needs_role, to_regclass('acct') IS NULL AS needs_table \gset
            \if :needs_role
              \set password `cat teller-password`
              CREATE ROLE teller LOGIN PASSWORD :'password';
              GRANT CREATE ON SCHEMA public TO teller;
            \endif
            \if :needs_table
              SET LOCAL ROLE teller;
              CREATE TABLE acct (id text PRIMARY KEY, bal bigint NOT NULL CHECK (bal >= 0));
              INSERT INTO acct VALUES (:'id', 1000);
            \endif
        SQL
        done
    depends_on:
      bank-a: {condition: service_healthy}
      bank-b: {condition: service_healthy}

  # Creates gavel's roles and tables, the log and the settings file, as for your own databases. Each later `up` adds
  # only what is missing. If the coordinator is running, the trial commit reaches it at the address of --grpc.
  init:
    <<: *gavel
    # Parallel builds of one tag can fail with "already exists".
    image: gavel:dev-init
    restart: "no"
    command:
      - init
      - --resource=bank_a=file:/secrets/bank_a/dsn
      - --resource=bank_b=file:/secrets/bank_b/dsn
      - --application=teller
      - --config=/settings/coordinator.yaml
      - --data=/var/lib/gavel
      - --grpc=coordinator:7440
      - --http=coordinator:7441
      - --insecure
      - --apply
    depends_on:
      accounts: {condition: service_completed_successfully}
    volumes:
      - log:/var/lib/gavel
      - settings:/settings
      - secret_a:/secrets/bank_a:ro
      - secret_b:/secrets/bank_b:ro
    networks: [gavel, bank_a, bank_b]

  coordinator:
    <<: *gavel
    command:
      - coordinator
      - --config=/settings/coordinator.yaml
      - --grpc=0.0.0.0:7440
      - --http=0.0.0.0:7441
      - --execute=bank_a=file:/secrets/bank_a/teller-dsn
      - --execute=bank_b=file:/secrets/bank_b/teller-dsn
      - --insecure
    depends_on:
      init: {condition: service_completed_successfully}
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:7441/readyz"]
    ports:
      - "127.0.0.1:7440:7440"
      - "127.0.0.1:7441:7441"
    volumes:
      - log:/var/lib/gavel
      - settings:/settings:ro
      - secret_a:/secrets/bank_a:ro
      - secret_b:/secrets/bank_b:ro
    networks: [gavel, bank_a, bank_b]

networks:
  gavel:
  bank_a:
  bank_b:

volumes:
  # The coordinator's memory of what it decided. Never restore it from a backup while the databases live on.
  log:
  settings:
  bank_a:
  bank_b:
  secret_a:
  secret_b:
