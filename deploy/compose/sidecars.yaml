# A coordinator and two empty PostgreSQL databases, each behind a sidecar. compose.yaml extends these services.
# For a first transfer, use ../../docker-compose.yml.
#
#   docker compose -f deploy/compose/sidecars.yaml up --build --wait
#
# This is for trying things out. Containers talk in plain text among themselves (--insecure), and only
# loopback sees the coordinator's ports. Across machines give every process a certificate instead.
name: gavel-sidecars

x-gavel: &gavel
  image: gavel:dev
  # Only log-init builds the image, because parallel builds of one tag can fail with "already exists".
  # The other services depend on log-init, so each of them can also be started alone.
  pull_policy: never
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

services:
  # Makes the databases' passwords, once, so that none stands in a file of this tree.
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
        for bank in bank_a bank_b; do
          cd "/secrets/$$bank"
          [ ! -e dsn ] || continue
          password=$$(head -c 24 /dev/urandom | base64 | tr +/ -_)
          printf %s "$$password" > password
          printf 'postgres://bank:%s@%s:5432/bank?sslmode=disable' "$$password" "$${bank/_/-}" > dsn.new
          chown postgres password
          chown 65532 dsn.new
          mv dsn.new dsn
        done
        chmod 0711 /secrets/bank_a /secrets/bank_b
    volumes:
      - secret_a:/secrets/bank_a
      - secret_b:/secrets/bank_b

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
    volumes:
      - bank_b:/var/lib/postgresql/data
      - secret_b:/secrets:ro
    networks: [bank_b]

  participant-a:
    <<: *gavel
    command:
      - participant
      - --name=bank_a
      - --postgres=file:/secrets/dsn
      - --data=/var/lib/gavel
      - --grpc=0.0.0.0:7450
      - --http=0.0.0.0:7451
      - --insecure
    depends_on:
      bank-a: {condition: service_healthy}
      log-init: {condition: service_completed_successfully}
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:7451/readyz"]
    volumes:
      - participant_a:/var/lib/gavel
      - secret_a:/secrets:ro
    networks: [bank_a, gavel]

  participant-b:
    <<: *gavel
    command:
      - participant
      - --name=bank_b
      - --postgres=file:/secrets/dsn
      - --data=/var/lib/gavel
      - --grpc=0.0.0.0:7450
      - --http=0.0.0.0:7451
      - --insecure
    depends_on:
      bank-b: {condition: service_healthy}
      log-init: {condition: service_completed_successfully}
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:7451/readyz"]
    volumes:
      - participant_b:/var/lib/gavel
      - secret_b:/secrets:ro
    networks: [bank_b, gavel]

  # A coordinator never makes a log by itself: one that finds its directory empty may have lost its memory. This
  # makes it, once. Should the volume be lost, the new log has another id, and what the old one left
  # prepared in the databases is reported and left alone.
  log-init:
    <<: *gavel
    build:
      context: ../..
      dockerfile: deploy/Dockerfile
    command: ["log", "init", "--if-missing", "/var/lib/gavel"]
    restart: "no"
    network_mode: none
    volumes:
      - log:/var/lib/gavel

  coordinator:
    <<: *gavel
    command:
      - coordinator
      - --data=/var/lib/gavel
      - --grpc=0.0.0.0:7440
      - --http=0.0.0.0:7441
      - --resource=bank_a=grpc://participant-a:7450
      - --resource=bank_b=grpc://participant-b:7450
      - --insecure
    depends_on:
      log-init: {condition: service_completed_successfully}
      participant-a: {condition: service_healthy}
      participant-b: {condition: service_healthy}
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:7441/readyz"]
    ports:
      - "127.0.0.1:7440:7440"
      - "127.0.0.1:7441:7441"
    volumes:
      - log:/var/lib/gavel
    networks: [gavel]

networks:
  gavel:
  bank_a:
  bank_b:

volumes:
  # The coordinator's memory of what it decided. Never restore it from a backup while the databases live on.
  log:
  participant_a:
  participant_b:
  bank_a:
  bank_b:
  secret_a:
  secret_b:
