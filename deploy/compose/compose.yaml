# A transaction over PostgreSQL and MariaDB, and what an operator sees of it: a coordinator with a sidecar for each
# database, Prometheus with gavel's alerts, and Grafana with its dashboard. ../../docker-compose.yml is the smaller one.
#
#   docker compose -f deploy/compose/compose.yaml up --build --wait
#
# http://127.0.0.1:7441 is the console, http://127.0.0.1:3000 the dashboard, http://127.0.0.1:9090/alerts the alerts.
# Programs on this machine use GAVEL_ADDR=127.0.0.1:7440, PostgreSQL at 127.0.0.1:5440 and MariaDB at 127.0.0.1:3310, both
# with the user bank, the database bank and the password that this prints:
#
#   docker compose -f deploy/compose/compose.yaml exec bank-a cat /secrets/password    # or bank-b
#
# This is for trying things out: containers talk in plain text, and everybody on this machine sees the dashboard.
name: gavel-full

x-health: &health
  interval: 5s
  timeout: 3s
  retries: 20
  start_period: 60s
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
          case $$bank in
            bank_a) printf 'postgres://bank:%s@bank-a:5432/bank?sslmode=disable' "$$password" > dsn.new ;;
            bank_b)
              printf 'mysql://root:%s@bank-b:3306/bank' "$$password" > admin
              printf 'mysql://bank:%s@bank-b:3306/bank' "$$password" > dsn.new
              chown 65532 admin ;;
          esac
          # Both databases run as this user in their images.
          chown 999 password
          chown 65532 dsn.new
          mv dsn.new dsn
        done
        chmod 0711 /secrets/bank_a /secrets/bank_b
    volumes:
      - secret_a:/secrets/bank_a
      - secret_b:/secrets/bank_b

  bank-a:
    extends: {file: sidecars.yaml, service: bank-a}
    ports: ["127.0.0.1:5440:5432"]

  bank-b:
    image: mariadb:11.8
    restart: unless-stopped
    stop_grace_period: 60s
    environment:
      MARIADB_DATABASE: bank
      MARIADB_USER: bank
      MARIADB_PASSWORD_FILE: /secrets/password
      MARIADB_ROOT_PASSWORD_FILE: /secrets/password
    depends_on:
      secrets: {condition: service_completed_successfully}
    healthcheck:
      <<: *health
      test: ["CMD", "healthcheck.sh", "--connect", "--innodb_initialized"]
    ports: ["127.0.0.1:3310:3306"]
    volumes:
      - bank_b:/var/lib/mysql
      - secret_b:/secrets:ro
    networks: [bank_b]

  # The tables and grants that gavel needs in MariaDB. PostgreSQL needs none.
  schema-b:
    extends: {file: sidecars.yaml, service: log-init}
    command: ["init", "schema", "--resource=bank_b=file:/secrets/admin", "--role=bank", "--application=bank", "--apply"]
    build: !reset null
    network_mode: !reset null
    depends_on:
      bank-b: {condition: service_healthy}
      log-init: {condition: service_completed_successfully}
    volumes: !override
      - secret_b:/secrets:ro
    networks: [bank_b]

  participant-a:
    extends: {file: sidecars.yaml, service: participant-a}

  participant-b:
    extends: {file: sidecars.yaml, service: participant-b}
    command:
      - participant
      - --name=bank_b
      - --mysql=file:/secrets/dsn
      - --data=/var/lib/gavel
      - --grpc=0.0.0.0:7450
      - --http=0.0.0.0:7451
      - --insecure
    depends_on:
      schema-b: {condition: service_completed_successfully}

  log-init:
    extends: {file: sidecars.yaml, service: log-init}

  coordinator:
    extends: {file: sidecars.yaml, service: coordinator}

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    command:
      - --config.file=/etc/prometheus/prometheus.yaml
      - --web.listen-address=0.0.0.0:9090
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=7d
    depends_on:
      coordinator: {condition: service_healthy}
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:9090/-/ready"]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yaml:/etc/prometheus/prometheus.yaml:ro
      - ../prometheus/gavel.rules.yaml:/etc/prometheus/gavel.rules.yaml:ro
      - metrics:/prometheus
    networks: [gavel]

  grafana:
    image: grafana/grafana:12.1.1
    restart: unless-stopped
    environment:
      # Nobody logs in, so no account with a password that everybody knows exists.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/gavel/gavel.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    depends_on:
      prometheus: {condition: service_healthy}
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:3000/api/health"]
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana/datasource.yaml:/etc/grafana/provisioning/datasources/gavel.yaml:ro
      - ./grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/gavel.yaml:ro
      - ../grafana/gavel.json:/etc/grafana/gavel/gavel.json:ro
    networks: [gavel]

networks:
  gavel:
  bank_a:
  bank_b:

volumes:
  log:
  participant_a:
  participant_b:
  bank_a:
  bank_b:
  secret_a:
  secret_b:
  metrics:
