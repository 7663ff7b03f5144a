# shellcheck shell=bash
# The checks of each Compose file. A command comes from the file's first comment, wherever the comment has it.

# check WHAT COMMAND…
check() {
  local start=$SECONDS status=0
  "${@:2}" >"$state/out" 2>&1 || status=$?
  { echo "#### $1: exit $status" && cat "$state/out" && echo; } >>"$state/checks.log"
  if ((status == 0)); then
    passed=$((passed + 1))
    say "good: $1 ($((SECONDS - start))s)"
  else
    failed+=("$part: $1")
    say "BAD: $1"
    tail -8 "$state/out" | cut -c1-400
    docker ps -aq | xargs -r -n1 docker logs --tail 15 >>"$state/checks.log" 2>&1
  fi
  return "$status"
}

# prints REGEXP COMMAND…
prints() {
  local out
  out=$("${@:2}" 2>&1)
  echo "$out" && grep -qE -- "$1" <<<"$out"
}

# read_comment TEXT prints the commands in the comment of $file that contain TEXT.
read_comment() { sed -n "s/^#   //p" "$file" | grep -F -- "$1" || echo false; }
run_comment() { eval "$(read_comment "$1")"; }

# run_guide BLOCK… runs the numbered shell blocks of the guide in which the client prepares the branches.
run_guide() {
  local n
  for n; do eval "$(awk -v n="$n" '/^```/ { on = /sh$/ && ++i == n; next } on' docs/guides/http.md)" || return; done
}

compose() { docker compose -f "$file" "$@"; }
up() { eval "$(read_comment ' up ') ${service:-}"; }
recreate() { compose down && up; }
run_sql() { compose exec -T "$1" psql -U bank -XAtq -v ON_ERROR_STOP=1 -c "$2"; }
query_banks() { echo "$(run_sql bank-a "$1") $(run_sql bank-b "$1")"; }
read_balances() { query_banks 'SELECT bal FROM acct'; }
count_prepared() { query_banks 'SELECT count(*) FROM pg_prepared_xacts'; }
is_ready() { curl -fsS -m 2 http://127.0.0.1:7441/readyz; }

# post METHOD JSON
post() {
  curl -sS -m 20 "http://127.0.0.1:${port:-7441}/gavel.v1.TransactionService/$1" -H 'Content-Type: application/json' -d "$2"
}

# The engine would pull a missing image. Every image must be a stand-in, or be built by the file.
has_local_images() {
  compose config --images | grep -v -e '^gavel:' -e grafana | xargs docker image inspect -f '{{.RepoTags}}'
}

# A plain `down` would strand anonymous volumes, which `down -v` then cannot find.
check_removal() {
  check "down, up and down -v" eval 'recreate && compose down -v'
  check "no container or volume is left" prints '^0$' eval '{ docker ps -aq && docker volume ls -q; } | wc -l'
}

# transfer KEY adds a row at both banks.
transfer() {
  local statement="\"sql\": \"INSERT INTO moved VALUES (\$1)\", \"args\": [\"$1\"]"
  post ExecuteTransaction "{\"idempotencyKey\": \"$1\", \"statements\":
    [{\"resource\": \"bank_a\", $statement}, {\"resource\": \"bank_b\", $statement}]}" 2>&1 | grep -q OUTCOME_COMMITTED
}

# under_load COMMAND… lets four clients send transfers, and retry with the same key. Each key must arrive once at each bank.
under_load() {
  local client clients=() status=0 n bank
  query_banks 'SET ROLE teller; DROP TABLE IF EXISTS moved; CREATE TABLE moved (key text)'
  rm -f "$state/stop" "$state"/keys-*
  for client in 1 2 3 4; do
    for ((n = 0; ; n++)); do
      [[ ! -e $state/stop ]] || exit 0
      retry_for 240 transfer "$passed-$client-$n" || exit 1
      echo "$passed-$client-$n" >>"$state/keys-$client"
    done &
    clients+=($!)
  done
  retry_for 60 test -s "$state/keys-4" && "$@" || status=1
  touch "$state/stop"
  for client in "${clients[@]}"; do wait "$client" || status=1; done
  retry_for 90 prints '^0 0$' count_prepared || status=1
  for bank in bank-a bank-b; do
    diff <(sort "$state"/keys-*) <(run_sql "$bank" 'SELECT key FROM moved' | sort) || status=1
  done
  echo "$(cat "$state"/keys-* | wc -l) transfers"
  return "$status"
}

kill_and_start() {
  local start
  for start in 'docker compose up --wait' 'docker start gavel-coordinator-1' 'docker start gavel-coordinator-1'; do
    docker kill gavel-coordinator-1 && docker wait gavel-coordinator-1 && $start && retry_for 60 is_ready && sleep 2 || return
  done
}

crash() { kill -KILL "$(docker inspect -f '{{.State.Pid}}' "$1")" && sleep 3 && retry_for 60 is_ready; }
restart_engine() { stop_engine && start_engine && retry_for 120 prints 'All is well' run_comment 'gavel status'; }

count_console_transactions() {
  curl -fsS 'http://127.0.0.1:7441/console/transactions?ended=1' | grep -oE '/console/transactions/[0-9a-f-]{36}' |
    sort -u | wc -l
}

query_published_ports() { echo "$(psql "$BANK_A" -XAtc "$1") $(psql "$BANK_B" -XAtc "$1")"; }

check_tutorial() {
  local file=docker-compose.yml paste
  paste=$(read_comment 'curl -sS')
  check "the images are local" has_local_images && check "up" up || return
  check "the transfer" prints 'OUTCOME_COMMITTED.*970.*1030' eval "$paste"
  check "the transfer to carol" prints ROLLED_BACK eval "${paste/bob/carol}"
  check "alice keeps her money" prints '^970 1030$' read_balances
  check "the console answers" prints '<html' curl -fsSL -H 'Accept: text/html' http://127.0.0.1:7441
  check "the console shows both" prints '^2$' count_console_transactions
  check "gavel status" retry_for 60 prints 'All is well' run_comment 'gavel status'
  check "the variables" run_comment 'export '
  check "psql with the variables" prints '^970 1030$' query_published_ports 'SELECT bal FROM acct'
  check "the coordinator has neither other role" prints '^f f$' query_published_ports \
    "SELECT pg_has_role('gavel', 'teller', 'MEMBER') OR pg_has_role('gavel', 'bank', 'MEMBER')"
  check "http.md: one call" prints OUTCOME_COMMITTED run_guide 1
  check "http.md: begin, prepare, commit" prints OUTCOME_COMMITTED run_guide 2 3 4
  check "the example for curl" prints 'together they have 2000' examples/curl/transfer.sh alice bob 30
  check "all have moved money" prints '^880 1120$' read_balances
  check "up while it runs" up
  check "docker kill under load" under_load kill_and_start
  check "a crash of the coordinator under load" under_load crash gavel-coordinator-1
  check "a crash of a database under load" under_load crash gavel-bank-b-1
  check "a restart of the engine" restart_engine
  check "prepare, and leave it open" run_guide 2 3
  check "down and up" recreate
  check "the open transaction is rolled back" retry_for 60 prints '^0 0$' count_prepared
  check "the data is kept" prints 'OUTCOME_COMMITTED.*850.*1150' eval "$paste"
  check_removal
  check "up from nothing" up
  check "the data is new" prints 'OUTCOME_COMMITTED.*970.*1030' eval "$paste"
}

# prepare_rows PSQL_A PSQL_B prepares a row at each bank, and sets $request to a request with the transaction's id.
prepare_rows() {
  local begun n=0 client name role
  begun=$(post BeginTransaction '{"resources": ["bank_a", "bank_b"], "timeout": "120s"}') && echo "$begun" || return
  for client; do
    name=$(jq -er ".branches[$n].preparedName" <<<"$begun") || return
    role=$(jq -r ".branches[$n].owner.role // \"none\"" <<<"$begun")
    $client <<<"BEGIN; INSERT INTO moved VALUES ('x'); ${set_role-SET LOCAL ROLE $role;} PREPARE TRANSACTION '$name';" || return
    n=$((n + 1))
  done
  request=$(jq '{transactionId}' <<<"$begun")
}

commit_rows() { prepare_rows "$@" && prints OUTCOME_COMMITTED post CommitTransaction "$request"; }

as_administrator=("compose exec -T bank-a psql -U bank" "compose exec -T bank-b psql -U bank")

# Until 0.4.0, docker-compose.yml had the services and volumes of sidecars.yaml. Its log and data must carry over, even if
# the sidecars' containers are left running.
check_upgrade() {
  local -x COMPOSE_PROJECT_NAME=gavel
  local file=deploy/compose/sidecars.yaml set_role='' committed
  check "up as in 0.4.0" up || return
  query_banks 'CREATE TABLE moved (key text)' >/dev/null
  check "a commit" commit_rows "${as_administrator[@]}"
  committed=$request
  check "kill the coordinator" compose kill coordinator
  file="docker-compose.yml"
  check "up with today's file" compose up --build --wait || return
  check "the transfer" prints 'OUTCOME_COMMITTED.*970.*1030' run_comment 'curl -sS'
  check "the log knows the old commit" prints OUTCOME_COMMITTED post GetTransaction "$committed"
  check "the old commit is kept" prints '^1 1$' query_banks 'SELECT count(*) FROM moved'
}

check_sidecars() {
  local file=deploy/compose/sidecars.yaml
  check "the images are local" has_local_images || return
  check "a sidecar starts alone without an image" compose up --wait participant-a
  check "up" up || return
  check "gavel status" retry_for 60 prints 'All is well' compose exec -T coordinator gavel status
  query_banks 'CREATE TABLE moved (key text)' >/dev/null
  check "a commit" commit_rows "${as_administrator[@]}"
  # Only log-init builds the image, and the other services must follow it.
  check "another image" eval 'docker tag gavel:dev gavel:old && docker build -t gavel:dev - <<<"FROM gavel:old
    ENV IS_OLD=true" && compose up --wait'
  check "the coordinator runs that image" prints IS_OLD compose exec -T coordinator env
  check "up rebuilds the image" up
  check "the coordinator runs the rebuilt image" compose exec -T coordinator sh -c '! env | grep IS_OLD'
  check "down and up" recreate
  check "a commit" commit_rows "${as_administrator[@]}"
  check "both commits are kept" prints '^2 2$' query_banks 'SELECT count(*) FROM moved'
  check_removal
}

# Starts the user's own servers for the files in deploy/ha, with the roles of docs/reference/manual-setup.md. They are
# published at the address of the engine's bridge.
start_own_databases() {
  local n
  host=$(ip -4 -br address show docker0 | grep -oE '[0-9.]{7,}')
  echo secret >"$state/password"
  for n in 1 2 3; do
    docker run -d --pull never -p "$host:550$n:5432" -v "$state/password:/password:ro" -e POSTGRES_USER=bank \
      -e POSTGRES_PASSWORD_FILE=/password "$(find_tag postgres docker-compose.yml)" \
      postgres -c max_prepared_transactions=200 || return
  done
  for n in 1 2 3; do
    retry_for 90 psql "postgres://bank:secret@$host:550$n/bank" -Xc "CREATE ROLE app LOGIN PASSWORD 'app';
      CREATE ROLE gavel LOGIN REPLICATION PASSWORD 'gavel'; CREATE ROLE gavel_owner; GRANT gavel_owner TO app, gavel;
      CREATE ROLE gavel_log LOGIN PASSWORD 'log'; CREATE TABLE moved (key text); GRANT ALL ON moved TO app" || return
  done
  psql "postgres://bank:secret@$host:5503/bank" -Xc 'CREATE DATABASE gavel OWNER gavel_log' || return
  docker build -f deploy/Dockerfile -t gavel:command . || return
  docker cp "$(docker create --pull never gavel:command):/usr/local/bin/gavel" "$state/bin/gavel" || return
  export ADMIN_A=postgres://bank:secret@$host:5501/bank ADMIN_B=postgres://bank:secret@$host:5502/bank
  export COORD_A="postgres://gavel:gavel@$host:5501/bank?gavel_owner_role=gavel_owner"
  export COORD_B="postgres://gavel:gavel@$host:5502/bank?gavel_owner_role=gavel_owner"
  export LOG_URL=postgres://gavel_log:log@$host:5503/gavel
}

# Sets $owner and $port.
find_owner() {
  for owner in 1 2 3; do
    port=$((7439 + 2 * owner))
    ! curl -fsS -m 2 "http://127.0.0.1:$port/ownerz" || return 0
  done
  return 1
}

commit_at_owner() {
  retry_for 60 find_owner &&
    commit_rows "psql -X postgres://app:app@$host:5501/bank" "psql -X postgres://app:app@$host:5502/bank"
}

# check_takeovers [SERVICE] kills the owner, and then SERVICE.
check_takeovers() {
  local port owner
  check "up" up || return
  run_comment 'export GAVEL_'
  check "gavel status" retry_for 60 prints 'All is well' gavel status
  check "a commit" commit_at_owner
  check "kill the owner, gavel-$owner" compose kill "gavel-$owner"
  check "a commit after the takeover" commit_at_owner
  check "gavel status finds the new owner" prints 'owns the log' gavel status
  check "gavel status reports no outage without GAVEL_URL" prints 'owns the log|may be healthy' env -u GAVEL_URL gavel status
  check "gavel tx ls finds the new owner" gavel tx ls
  check "up again" up
  if (($#)); then
    check "kill $1" compose kill "$1"
    check "a commit without $1" retry_for 30 commit_at_owner
  fi
  check "down and up" recreate
  check "a commit" commit_at_owner
  check "gavel status in the owner's container" retry_for 60 prints 'All is well' compose exec -T "gavel-$owner" gavel status
}

check_etcd() {
  local file=deploy/ha/compose.yaml
  check "own databases" start_own_databases && check "the images are local" has_local_images && check_takeovers etcd-1
}

create_other_log() { LOG_URL="$LOG_URL?gavel_log=lost" compose run --rm log-init || echo "exit code $?"; }
start_without_url() { COORD_A='' timeout 60 docker compose -f "$file" run --rm --no-deps gavel-1; }

check_postgres() {
  local file=deploy/ha/compose.postgres.yaml
  check "own databases" start_own_databases && check "the witnesses" run_comment 'gavel init witness' &&
    check_takeovers || return
  check "an empty log does not replace a lost log" prints '^exit code 4$' create_other_log
  check "a missing URL is named" prints COORD_A start_without_url
}

check_full() {
  local file=deploy/compose/compose.yaml password
  local service=prometheus # This omits Grafana, of which Debian has no package.
  check "the images are local" has_local_images && check "up" up || return
  check "gavel status" retry_for 60 prints 'All is well' compose exec -T coordinator gavel status
  check "the password" prints '^[A-Za-z0-9_-]{32}$' run_comment 'exec bank-a'
  password=$(run_comment 'exec bank-a')
  check "PostgreSQL at 5440" psql "postgres://bank:$password@127.0.0.1:5440/bank" -Xc 'SELECT 1'
  password=$(compose exec bank-b cat /secrets/password)
  check "MariaDB at 3310" docker run --rm --pull never --network host --entrypoint mariadb "$(find_tag mariadb "$file")" \
    -h 127.0.0.1 -P 3310 -u bank "-p$password" bank -e 'SELECT 1'
  check "Prometheus scrapes three targets" retry_for 40 prints '"3"\]' \
    curl -sSG http://127.0.0.1:9090/api/v1/query -d 'query=sum(up)'
  check "Prometheus has the alerts" prints '"type":"alerting"' curl -sS http://127.0.0.1:9090/api/v1/rules
  check "down and up" recreate
  check "gavel status" retry_for 60 prints 'All is well' compose exec -T coordinator gavel status
  check_removal
}
