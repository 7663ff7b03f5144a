# Three coordinators that share a log in three members of etcd. Any one of each can end, and transactions go on.
# Each machine runs one of both in a real installation: kubernetes/ and systemd/ have that. This file has all on
# one machine, so it does not survive the end of that machine.
#
#   export COORD_A='postgres://gavel:PASSWORD@db-a/bank?gavel_owner_role=gavel_owner' COORD_B='postgres://…'
#   docker compose -f deploy/ha/compose.yaml up --build --wait
#   export GAVEL_ADDR=127.0.0.1:7440,127.0.0.1:7442,127.0.0.1:7444
#   export GAVEL_URL=http://127.0.0.1:7441,http://127.0.0.1:7443,http://127.0.0.1:7445
#   docker compose -f deploy/ha/compose.yaml kill gavel-1
#
# Containers talk in plain text among themselves, and only loopback sees the coordinators' ports.
name: gavel-ha

x-etcd: &etcd
  image: gcr.io/etcd-development/etcd:v3.7.4
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  environment:
    ETCD_DATA_DIR: /var/lib/etcd
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_INITIAL_CLUSTER: etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380
    # The log never reads old revisions. Without this, etcd keeps all of them until it is full.
    ETCD_AUTO_COMPACTION_MODE: periodic
    ETCD_AUTO_COMPACTION_RETENTION: 5m
  healthcheck:
    interval: 5s
    timeout: 6s
    retries: 20
    start_period: 30s
    start_interval: 1s
    test: ["CMD", "etcdctl", "endpoint", "health"]
  networks: [etcd]

x-gavel: &gavel
  image: gavel:dev
  # Only log-init builds the image, because parallel builds of one tag can fail with "already exists".
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-coordinator: &coordinator
  <<: *gavel
  restart: unless-stopped
  stop_grace_period: 30s
  # The same on all machines. Each one tells the others its host name.
  command:
    - coordinator
    - --data=etcd://etcd-1:2379,etcd-2:2379,etcd-3:2379/gavel?insecure=true
    - --witness=/var/lib/gavel
    - --grpc=0.0.0.0:7440
    - --http=0.0.0.0:7441
    - --resource=bank_a=env:COORD_A
    - --resource=bank_b=env:COORD_B
    - --insecure
  environment:
    COORD_A: ${COORD_A:-}
    COORD_B: ${COORD_B:-}
  depends_on:
    log-init: {condition: service_completed_successfully}
  healthcheck:
    interval: 5s
    timeout: 3s
    retries: 20
    start_period: 30s
    start_interval: 1s
    test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:7441/readyz"]
  networks: [etcd, gavel]

services:
  etcd-1:
    <<: *etcd
    command:
      - etcd
      - --name=etcd-1
      - --advertise-client-urls=http://etcd-1:2379
      - --initial-advertise-peer-urls=http://etcd-1:2380
    volumes: ["etcd_1:/var/lib/etcd"]

  etcd-2:
    <<: *etcd
    command:
      - etcd
      - --name=etcd-2
      - --advertise-client-urls=http://etcd-2:2379
      - --initial-advertise-peer-urls=http://etcd-2:2380
    volumes: ["etcd_2:/var/lib/etcd"]

  etcd-3:
    <<: *etcd
    command:
      - etcd
      - --name=etcd-3
      - --advertise-client-urls=http://etcd-3:2379
      - --initial-advertise-peer-urls=http://etcd-3:2380
    volumes: ["etcd_3:/var/lib/etcd"]

  # A coordinator never makes a log by itself: one that finds none may have lost its memory. This makes it, once.
  log-init:
    <<: *gavel
    build:
      context: ../..
      dockerfile: deploy/Dockerfile
    command: ["log", "init", "--if-missing", "etcd://etcd-1:2379,etcd-2:2379,etcd-3:2379/gavel?insecure=true"]
    restart: "no"
    depends_on:
      etcd-1: {condition: service_healthy}
      etcd-2: {condition: service_healthy}
      etcd-3: {condition: service_healthy}
    networks: [etcd]

  gavel-1:
    <<: *coordinator
    hostname: gavel-1
    ports: ["127.0.0.1:7440:7440", "127.0.0.1:7441:7441"]
    volumes: ["witness_1:/var/lib/gavel"]

  gavel-2:
    <<: *coordinator
    hostname: gavel-2
    ports: ["127.0.0.1:7442:7440", "127.0.0.1:7443:7441"]
    volumes: ["witness_2:/var/lib/gavel"]

  gavel-3:
    <<: *coordinator
    hostname: gavel-3
    ports: ["127.0.0.1:7444:7440", "127.0.0.1:7445:7441"]
    volumes: ["witness_3:/var/lib/gavel"]

networks:
  # Every process that can reach etcd here may change the log.
  etcd:
    internal: true
  gavel:

volumes:
  etcd_1:
  etcd_2:
  etcd_3:
  # How far the log has come, as each coordinator has seen it: some hundred bytes, by which it notices that etcd
  # was set back. Never restore them together with etcd.
  witness_1:
  witness_2:
  witness_3:
