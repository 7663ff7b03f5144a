# Three coordinators that share a log in your PostgreSQL. They have no volumes: the log is in the database of LOG_URL,
# and its witnesses are in the resources, of which one must be on another server than the log. This file has all
# coordinators on one machine, so it does not survive the end of that machine.
#
#   export LOG_URL='postgres://gavel_log:PASSWORD@db-log/gavel'
#   export COORD_A='postgres://gavel:PASSWORD@db-a/bank?gavel_owner_role=gavel_owner' COORD_B='postgres://…'
#   export ADMIN_A='postgres://ADMINISTRATOR:PASSWORD@db-a/bank' ADMIN_B='postgres://…'
#   gavel init witness --resource bank_a=env:ADMIN_A --resource bank_b=env:ADMIN_B --role gavel --apply
#   docker compose -f deploy/ha/compose.postgres.yaml up --build --wait
#   export GAVEL_ADDR=127.0.0.1:7440,127.0.0.1:7442,127.0.0.1:7444
#   export GAVEL_URL=http://127.0.0.1:7441,http://127.0.0.1:7443,http://127.0.0.1:7445
#
# Export LOSSLESS=true before the first start if no failover of the log's server loses a commit: docs/operations/availability.md.
# Containers talk in plain text among themselves, and only loopback sees the coordinators' ports.
name: gavel-postgres

x-gavel: &gavel
  image: gavel:dev
  # Only log-init builds the image, because parallel builds of one tag can fail with "already exists".
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  environment:
    LOG_URL: ${LOG_URL:?must be the URL of the database for the log}
    COORD_A: ${COORD_A:-}
    COORD_B: ${COORD_B:-}

x-coordinator: &coordinator
  <<: *gavel
  restart: unless-stopped
  stop_grace_period: 30s
  # The same on all machines. Each one tells the others its host name.
  command:
    - coordinator
    - --data=env:LOG_URL
    - --grpc=0.0.0.0:7440
    - --http=0.0.0.0:7441
    - --resource=bank_a=env:COORD_A
    - --resource=bank_b=env:COORD_B
    - --insecure
  depends_on:
    log-init: {condition: service_completed_successfully}
  healthcheck:
    interval: 5s
    timeout: 3s
    retries: 20
    start_period: 30s
    start_interval: 1s
    test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:7441/readyz"]

services:
  # A coordinator never makes a log by itself: one that finds none may have lost its memory. This makes the first one,
  # and none in place of one that the witnesses have seen.
  log-init:
    <<: *gavel
    build:
      context: ../..
      dockerfile: deploy/Dockerfile
    command:
      - log
      - init
      - --if-missing
      - --lossless=${LOSSLESS:-false}
      - --resource=bank_a=env:COORD_A
      - --resource=bank_b=env:COORD_B
      - env:LOG_URL
    restart: "no"

  gavel-1:
    <<: *coordinator
    hostname: gavel-1
    ports: ["127.0.0.1:7440:7440", "127.0.0.1:7441:7441"]

  gavel-2:
    <<: *coordinator
    hostname: gavel-2
    ports: ["127.0.0.1:7442:7440", "127.0.0.1:7443:7441"]

  gavel-3:
    <<: *coordinator
    hostname: gavel-3
    ports: ["127.0.0.1:7444:7440", "127.0.0.1:7445:7441"]
