# The rules for all code; scripts/lint runs them. .golangci-new.yml has more rules for new code, and
# integration/tidy has the rules that no linter can express.
version: "2"

run:
  build-tags: [soak]
  relative-path-mode: cfg
  allow-parallel-runners: true

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false

formatters:
  enable: [gofmt]
  settings:
    gofmt: {simplify: false}
  exclusions: {generated: disable}

linters:
  default: none
  enable: [depguard, forbidigo, funlen, godoclint, govet, lll, nolintlint, revive, sloglint,
    staticcheck, unused]

  exclusions:
    # The import graph, vet and staticcheck also apply to generated code.
    generated: disable
    rules:
      - path: \.pb\.go$|^examples/sqlc/bank/
        linters: [funlen, godoclint, lll, revive]
      - path: _test\.go$
        linters: [depguard, godoclint, sloglint]
      - path-except: _test\.go$
        linters: [forbidigo]
      - path: ^integration/libraries/
        linters: [lll]
      # A single word, such as a URL, cannot be wrapped.
      - source: ^\s*(//)?\s*\S+$
        linters: [lll]
      # A comment would only repeat these names.
      - source: ^func \(.*\) (String|Error|Unwrap)\(
        linters: [godoclint]
      # The comment of the constant before it covers both.
      - {path: ^txn/id\.go$, text: '"MaxSeq"', linters: [godoclint]}

  settings:
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^testing\.\w+\.Skip(f|Now)?$
          msg: a skipped test looks like a success; choose its tier with a build tag
        - pattern: ^testing\.Short$
          msg: build tags choose the tier
    # 70 lines with the first and the last. Mark a longer table with "//nolint:funlen // REASON".
    funlen: {lines: 68, statements: -1, ignore-comments: false}
    godoclint: {default: none, enable: [require-doc]}
    lll: {line-length: 100, tab-width: 4}
    nolintlint: {require-explanation: true, require-specific: true}
    revive:
      rules:
        - name: file-length-limit
          arguments: [{max: 600}]
    sloglint:
      key-naming-case: snake
      # The handler writes these keys.
      forbidden-keys: [time, level, msg]
      no-mixed-args: false
      custom-funcs:
        - name: (*github.com/gavel-tx/gavel/coordinator/core.Core).logLine
          msg-pos: 1
          args-pos: 2
    staticcheck:
      # The defaults of the staticcheck command.
      checks: [all, -QF*, -SA9003, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023]

    # The import graph. Each package outside integration needs a rule. A path that ends in $ is one
    # package, and any other path is a prefix; within a list, a prefix must not cover another entry.
    # Only transports import generated code, only adapters import a database driver, and the
    # protocol uses no clock, lock, network or file.
    depguard:
      rules:
        standard-library-only:
          files: ['${config-path}/txn/mutant/*.go', '${config-path}/internal/guess/*.go',
            '${config-path}/internal/testutil/mutant/*.go',
            '${config-path}/internal/mysettings/*.go', '${config-path}/internal/pause/*.go',
            '${config-path}/internal/dsn/pgurl/*.go', '${config-path}/internal/serverlog/*.go',
            '${config-path}/internal/subprocess/*.go', '${config-path}/participant/login/*.go',
            '${config-path}/participant/internal/disk/*.go', '${config-path}/docs/*.go']
          allow: [$gostd]
        txn:
          files: ['${config-path}/txn/*.go']
          allow: [$gostd, github.com/google/uuid]
        txn/point:
          files: ['${config-path}/txn/point/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/testutil/point$,
            github.com/gavel-tx/gavel/txn$]
        internal/dbserver:
          files: ['${config-path}/internal/dbserver/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/internal/subprocess$]
        internal/etcdhost:
          files: ['${config-path}/internal/etcdhost/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/dbserver$]
        internal/mylogin:
          files: ['${config-path}/internal/mylogin/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant/login$,
            github.com/go-sql-driver/mysql, github.com/gavel-tx/gavel/internal/dsn$,
            github.com/gavel-tx/gavel/internal/usertext$]
        internal/pglogin:
          files: ['${config-path}/internal/pglogin/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant/login$, github.com/jackc/pgx/v5]
        internal/pgopening:
          files: ['${config-path}/internal/pgopening/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/gavel-tx/gavel/txn$, github.com/jackc/pgx/v5/pgconn]
        internal/pgserver:
          files: ['${config-path}/internal/pgserver/*.go']
          allow: [$gostd,
            github.com/gavel-tx/gavel/internal/threshold$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/jackc/pgx/v5/pgconn]
        internal/usertext/shell:
          files: ['${config-path}/internal/usertext/shell/*.go']
          allow: [$gostd]
        internal/threshold:
          files: ['${config-path}/internal/threshold/*.go']
          allow: [$gostd]
        internal/pgsettings:
          files: ['${config-path}/internal/pgsettings/*.go']
          allow: [$gostd, github.com/jackc/pgx/v5/pgconn]
        internal/pgvalues:
          files: ['${config-path}/internal/pgvalues/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant/session$, github.com/jackc/pgx/v5]
        internal/logstore:
          files: ['${config-path}/internal/logstore/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator$,
            github.com/gavel-tx/gavel/coordinator/protocol$,
            github.com/gavel-tx/gavel/coordinator/record$, github.com/gavel-tx/gavel/internal/dsn$,
            github.com/gavel-tx/gavel/internal/etcdkv$,
            github.com/gavel-tx/gavel/internal/keytable$,
            github.com/gavel-tx/gavel/internal/usertext$,
            github.com/gavel-tx/gavel/proto/wire/transport$, github.com/gavel-tx/gavel/txlog$,
            github.com/gavel-tx/gavel/txlog/etcdlog$, github.com/gavel-tx/gavel/txlog/pglog$,
            github.com/gavel-tx/gavel/txlog/vfs$, github.com/gavel-tx/gavel/txn$,
            github.com/jackc/pgx/v5/pgconn$, go.etcd.io/etcd/api/v3/etcdserverpb$,
            go.etcd.io/etcd/client/v3$, go.uber.org/zap$, golang.org/x/sys/unix$,
            google.golang.org/grpc$]
        internal/dsn:
          files: ['${config-path}/internal/dsn/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/dsn/pgurl$,
            github.com/gavel-tx/gavel/internal/subprocess$,
            github.com/gavel-tx/gavel/internal/usertext$,
            github.com/gavel-tx/gavel/participant/login$]
        internal/usertext:
          files: ['${config-path}/internal/usertext/*.go']
          allow: [$gostd, golang.org/x/text/encoding$, golang.org/x/text/encoding/unicode$,
            golang.org/x/text/transform$]
        internal/keytable:
          files: ['${config-path}/internal/keytable/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/txlog/vfs$, github.com/gavel-tx/gavel/txn$]
        internal/span:
          files: ['${config-path}/internal/span/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/txn$, go.opentelemetry.io/otel/attribute,
            go.opentelemetry.io/otel/trace]
        txlog/etcdlog:
          files: ['${config-path}/txlog/etcdlog/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/keytable$,
            github.com/gavel-tx/gavel/txlog$, github.com/gavel-tx/gavel/txn$]
        txlog/etcdlog/etcdtest:
          files: ['${config-path}/txlog/etcdlog/etcdtest/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/txlog/etcdlog$]
        txlog/vfs:
          files: ['${config-path}/txlog/vfs/*.go']
          allow: [$gostd, golang.org/x/sys]
        txlog:
          files: ['${config-path}/txlog/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/keytable$,
            github.com/gavel-tx/gavel/internal/usertext/shell$,
            github.com/gavel-tx/gavel/txlog/vfs$, github.com/gavel-tx/gavel/txn$, golang.org/x/sys]
        txlog/logtest:
          files: ['${config-path}/txlog/logtest/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/txlog$, github.com/gavel-tx/gavel/txn$]
        coordinator/protocol/internal:
          files: ['${config-path}/coordinator/protocol/internal/**']
          allow: [$gostd, github.com/gavel-tx/gavel/txn$]
          deny: [{pkg: time}, {pkg: sync}, {pkg: context}, {pkg: net}, {pkg: os}, {pkg: math/rand}]
        coordinator/protocol:
          files: ['${config-path}/coordinator/protocol/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/txn$,
            github.com/gavel-tx/gavel/internal/usertext/shell$,
            github.com/gavel-tx/gavel/coordinator/protocol/internal]
          deny: [{pkg: time}, {pkg: sync}, {pkg: context}, {pkg: net}, {pkg: os}, {pkg: math/rand}]
        coordinator/record:
          files: ['${config-path}/coordinator/record/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator/protocol$,
            github.com/gavel-tx/gavel/txlog$, github.com/gavel-tx/gavel/txn$]
        coordinator/core:
          files: ['${config-path}/coordinator/core/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator/protocol$,
            github.com/gavel-tx/gavel/coordinator/record$,
            github.com/gavel-tx/gavel/internal/keytable$, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/txlog$, github.com/gavel-tx/gavel/txlog/vfs$,
            github.com/gavel-tx/gavel/txn$]
          deny: [{pkg: sync}, {pkg: context}, {pkg: net}, {pkg: os}]
        coordinator/internal/presence:
          files: ['${config-path}/coordinator/internal/presence/*.go']
          allow: [$gostd]
        coordinator/deadlock:
          files: ['${config-path}/coordinator/deadlock/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/participant$, github.com/gavel-tx/gavel/txn$]
        coordinator:
          files: ['${config-path}/coordinator/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator/core$,
            github.com/gavel-tx/gavel/internal/usertext/shell$,
            github.com/gavel-tx/gavel/internal/adoption$,
            github.com/gavel-tx/gavel/coordinator/deadlock$,
            github.com/gavel-tx/gavel/coordinator/internal/presence$,
            github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/coordinator/protocol$,
            github.com/gavel-tx/gavel/coordinator/record$,
            github.com/gavel-tx/gavel/internal/guess$, github.com/gavel-tx/gavel/internal/keytable$,
            github.com/gavel-tx/gavel/internal/serverlog$, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/txlog$, github.com/gavel-tx/gavel/txlog/vfs$,
            github.com/gavel-tx/gavel/txn$]
        internal/etcdkv:
          files: ['${config-path}/internal/etcdkv/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator$,
            github.com/gavel-tx/gavel/txlog/etcdlog$, go.etcd.io/etcd, google.golang.org/grpc,
            github.com/prometheus/common]
        txlog/etcdlog/etcdclient:
          files: ['${config-path}/txlog/etcdlog/etcdclient/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator$,
            github.com/gavel-tx/gavel/internal/etcdkv$, github.com/gavel-tx/gavel/txlog$,
            github.com/gavel-tx/gavel/txlog/etcdlog$, go.etcd.io/etcd/client/v3]
        txlog/pglog:
          files: ['${config-path}/txlog/pglog/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator$,
            github.com/gavel-tx/gavel/internal/adoption$, github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/internal/pgsettings$, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/internal/keytable$,
            github.com/gavel-tx/gavel/internal/pglogin$,
            github.com/gavel-tx/gavel/participant/login$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/gavel-tx/gavel/txlog$, github.com/gavel-tx/gavel/txlog/etcdlog$,
            github.com/gavel-tx/gavel/txn$, github.com/jackc/pgx/v5,
            github.com/gavel-tx/gavel/internal/dsn$]
        internal/relay/broker:
          files: ['${config-path}/internal/relay/broker/*.go']
          allow: [$gostd,
            github.com/gavel-tx/gavel/internal/dsn$,
            github.com/gavel-tx/gavel/internal/usertext$,
            github.com/gavel-tx/gavel/participant/login$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/IBM/sarama,
            github.com/eapache/go-resiliency,
            github.com/nats-io/nats.go,
            github.com/xdg-go/scram,
            golang.org/x/sync]
        internal/relay:
          files: ['${config-path}/internal/relay/*.go']
          allow: [$gostd,
            github.com/gavel-tx/gavel/internal/usertext/shell$,
            github.com/gavel-tx/gavel/internal/dsn$,
            github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/internal/pglogin$,
            github.com/gavel-tx/gavel/internal/pgsettings$,
            github.com/gavel-tx/gavel/internal/relay/broker$,
            github.com/gavel-tx/gavel/participant/login$,
            github.com/gavel-tx/gavel/participant/postgres$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/jackc/pgx/v5,
            golang.org/x/sync,
            github.com/prometheus/client_golang]
        outbox:
          files: ['${config-path}/outbox/*.go']
          allow: [$gostd,
            github.com/gavel-tx/gavel/internal/dsn$,
            github.com/gavel-tx/gavel/internal/relay$,
            github.com/gavel-tx/gavel/participant/login$,
            github.com/gavel-tx/gavel/txn$,
            github.com/prometheus/client_golang]
        internal/node:
          files: ['${config-path}/internal/node/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator$,
            github.com/gavel-tx/gavel/internal/adoption$,
            github.com/gavel-tx/gavel/internal/pause$, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/witness$,
            github.com/gavel-tx/gavel/proto/wire/transport$, github.com/gavel-tx/gavel/txlog$,
            github.com/gavel-tx/gavel/txlog/etcdlog$, github.com/gavel-tx/gavel/txn$,
            google.golang.org/grpc, github.com/gavel-tx/gavel/coordinator/server$,
            github.com/gavel-tx/gavel/txlog/pglog$]
        coordinator/health:
          files: ['${config-path}/coordinator/health/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/txn$,
            github.com/gavel-tx/gavel/internal/usertext/shell$,
            github.com/gavel-tx/gavel/internal/threshold$]
          deny: [{pkg: sync}, {pkg: context}, {pkg: net}, {pkg: os}, {pkg: math/rand}]
        coordinator/metrics:
          files: ['${config-path}/coordinator/metrics/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator$,
            github.com/gavel-tx/gavel/coordinator/health$,
            github.com/gavel-tx/gavel/coordinator/protocol$, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/txn$, github.com/prometheus/client_golang]
        coordinator/oteltrace:
          files: ['${config-path}/coordinator/oteltrace/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator$,
            github.com/gavel-tx/gavel/internal/span$, github.com/gavel-tx/gavel/proto/gavel/v1$,
            github.com/gavel-tx/gavel/proto/wire/transport$, github.com/gavel-tx/gavel/txn$,
            google.golang.org/grpc, go.opentelemetry.io/otel/attribute,
            go.opentelemetry.io/otel/codes, go.opentelemetry.io/otel/trace]
        coordinator/server:
          files: ['${config-path}/coordinator/server/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator$,
            github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/participant/session$,
            github.com/gavel-tx/gavel/proto/gavel/v1$, github.com/gavel-tx/gavel/proto/wire,
            github.com/gavel-tx/gavel/txn$, google.golang.org/grpc, google.golang.org/protobuf,
            google.golang.org/genproto/googleapis/rpc,
            github.com/grpc-ecosystem/go-grpc-middleware/v2]
        coordinator/server/access:
          files: ['${config-path}/coordinator/server/access/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator$,
            github.com/gavel-tx/gavel/coordinator/server$,
            github.com/gavel-tx/gavel/proto/gavel/v1$, github.com/gavel-tx/gavel/proto/wire$,
            github.com/gavel-tx/gavel/proto/wire/transport$, github.com/gavel-tx/gavel/txn$,
            google.golang.org/grpc, golang.org/x/time/rate]
        coordinator/server/web:
          files: ['${config-path}/coordinator/server/web/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/coordinator/server$,
            github.com/gavel-tx/gavel/internal/guess$, github.com/gavel-tx/gavel/proto/gavel/v1$,
            github.com/gavel-tx/gavel/proto/wire/transport$, google.golang.org/grpc,
            google.golang.org/protobuf, connectrpc.com/connect]
        participant:
          files: ['${config-path}/participant/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/txn$]
        participant/internal/fence:
          files: ['${config-path}/participant/internal/fence/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/internal/disk$, github.com/gavel-tx/gavel/txn$]
        internal/adoption:
          files: ['${config-path}/internal/adoption/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$, github.com/gavel-tx/gavel/txn$]
        participant/witness:
          files: ['${config-path}/participant/witness/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/internal/adoption$,
            github.com/gavel-tx/gavel/participant/internal/fence$, github.com/gavel-tx/gavel/txn$]
        participant/internal/ends:
          files: ['${config-path}/participant/internal/ends/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$, github.com/gavel-tx/gavel/txn$]
        participant/internal/check:
          files: ['${config-path}/participant/internal/check/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$]
        participant/internal/sqlresource:
          files: ['${config-path}/participant/internal/sqlresource/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/internal/fence$, github.com/gavel-tx/gavel/txn$]
        participant/internal/conformance:
          files: ['${config-path}/participant/internal/conformance/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant/participanttest$,
            github.com/gavel-tx/gavel/participant/service/servicetest$]
        participant/session:
          files: ['${config-path}/participant/session/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/internal/fence$, github.com/gavel-tx/gavel/txn$]
        participant/participanttest:
          files: ['${config-path}/participant/participanttest/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$, github.com/gavel-tx/gavel/txn$]
        participant/postgres/pghost:
          files: ['${config-path}/participant/postgres/pghost/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/dbserver$,
            github.com/gavel-tx/gavel/internal/dsn/pgurl$, github.com/jackc/pgx/v5]
        participant/postgres/internal/branchsql:
          files: ['${config-path}/participant/postgres/internal/branchsql/*.go']
          allow: [$gostd]
        participant/postgres/internal/branchsql/generate:
          files: ['${config-path}/participant/postgres/internal/branchsql/generate/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant/postgres/internal/branchsql$]
        participant/postgres/pgbranch:
          files: ['${config-path}/participant/postgres/pgbranch/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/txn$, github.com/jackc/pgx/v5/pgconn,
            github.com/gavel-tx/gavel/participant/postgres/internal/branchsql$,
            github.com/gavel-tx/gavel/internal/usertext/shell$,
            github.com/jackc/pgx/v5/pgproto3]
        participant/postgres:
          files: ['${config-path}/participant/postgres/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/internal/pgsettings$, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/internal/check$,
            github.com/gavel-tx/gavel/participant/internal/sqlresource$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/gavel-tx/gavel/txn$, github.com/gavel-tx/gavel/internal/pglogin$,
            github.com/gavel-tx/gavel/participant/login$, github.com/jackc/pgx/v5,
            github.com/gavel-tx/gavel/internal/usertext/shell$,
            github.com/gavel-tx/gavel/internal/pgserver$, github.com/gavel-tx/gavel/internal/dsn$]
        participant/postgres/pgsession:
          files: ['${config-path}/participant/postgres/pgsession/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/pgsettings$,
            github.com/gavel-tx/gavel/internal/pgopening$, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/postgres$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/gavel-tx/gavel/participant/session$, github.com/gavel-tx/gavel/txn$,
            github.com/gavel-tx/gavel/internal/pglogin$,
            github.com/gavel-tx/gavel/internal/pgvalues$,
            github.com/gavel-tx/gavel/participant/login$, github.com/jackc/pgx/v5,
            github.com/gavel-tx/gavel/internal/dsn$]
        participant/mysql/mariahost:
          files: ['${config-path}/participant/mysql/mariahost/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/dbserver$,
            github.com/go-sql-driver/mysql]
        participant/mysql/xabranch:
          files: ['${config-path}/participant/mysql/xabranch/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/txn$,
            github.com/gavel-tx/gavel/internal/usertext/shell$,
            github.com/go-sql-driver/mysql]
        participant/mysql:
          files: ['${config-path}/participant/mysql/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/mysettings$,
            github.com/gavel-tx/gavel/internal/pause$, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/internal/check$,
            github.com/gavel-tx/gavel/participant/internal/ends$,
            github.com/gavel-tx/gavel/participant/internal/sqlresource$,
            github.com/gavel-tx/gavel/participant/mysql/xabranch$, github.com/gavel-tx/gavel/txn$,
            github.com/gavel-tx/gavel/internal/mylogin$,
            github.com/gavel-tx/gavel/participant/login$, github.com/go-sql-driver/mysql,
            github.com/gavel-tx/gavel/internal/dsn$]
        participant/kv:
          files: ['${config-path}/participant/kv/*.go',
            '!${config-path}/participant/kv/service*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/internal/usertext/shell$,
            github.com/gavel-tx/gavel/participant/internal/disk$,
            github.com/gavel-tx/gavel/participant/internal/ends$,
            github.com/gavel-tx/gavel/participant/internal/fence$, github.com/gavel-tx/gavel/txn$,
            go.etcd.io/bbolt]
        participant/kv-service:
          files: ['${config-path}/participant/kv/service*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/proto/gavel/v1$, github.com/gavel-tx/gavel/proto/wire,
            github.com/gavel-tx/gavel/txn$, google.golang.org/grpc]
        participant/service:
          files: ['${config-path}/participant/service/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/internal/ends$,
            github.com/gavel-tx/gavel/participant/internal/fence$, github.com/gavel-tx/gavel/txn$]
        participant/service/boltjournal:
          files: ['${config-path}/participant/service/boltjournal/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant/internal/disk$,
            github.com/gavel-tx/gavel/participant/service$, go.etcd.io/bbolt]
        participant/service/pgjournal:
          files: ['${config-path}/participant/service/pgjournal/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/pgsettings$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/gavel-tx/gavel/participant/service$, github.com/jackc/pgx/v5]
        participant/service/servicetest:
          files: ['${config-path}/participant/service/servicetest/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/participanttest$,
            github.com/gavel-tx/gavel/participant/service$, github.com/gavel-tx/gavel/txn$]
        participant/remote:
          files: ['${config-path}/participant/remote/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/internal/fence$,
            github.com/gavel-tx/gavel/participant/session$,
            github.com/gavel-tx/gavel/proto/gavel/v1$, github.com/gavel-tx/gavel/proto/wire,
            github.com/gavel-tx/gavel/txn$, google.golang.org/grpc, google.golang.org/protobuf,
            github.com/cenkalti/backoff/v5]
        proto/gavel/v1:
          files: ['${config-path}/proto/gavel/v1/*.go']
          allow: [$gostd, google.golang.org/grpc, google.golang.org/protobuf]
        proto/wire:
          files: ['${config-path}/proto/wire/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/session$,
            github.com/gavel-tx/gavel/proto/gavel/v1$, github.com/gavel-tx/gavel/txn$,
            google.golang.org/grpc, google.golang.org/protobuf,
            google.golang.org/genproto/googleapis/rpc]
        proto/wire/diagnosis:
          files: ['${config-path}/proto/wire/diagnosis/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/proto/gavel/v1$,
            github.com/gavel-tx/gavel/proto/wire$, github.com/gavel-tx/gavel/txn$,
            google.golang.org/protobuf]
        proto/wire/transport:
          files: ['${config-path}/proto/wire/transport/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/proto/wire$, github.com/gavel-tx/gavel/txn$,
            google.golang.org/grpc, github.com/grpc-ecosystem/go-grpc-middleware/v2,
            golang.org/x/text]
        client:
          files: ['${config-path}/client/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/pause$, github.com/gavel-tx/gavel/txn$,
            github.com/gavel-tx/gavel/client/internal/poolgate$]
        client/internal/poolgate:
          files: ['${config-path}/client/internal/poolgate/*.go']
          allow: [$gostd]
        client/internal/branches:
          files: ['${config-path}/client/internal/branches/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$, github.com/gavel-tx/gavel/txn$,
            github.com/gavel-tx/gavel/client/internal/poolgate$]
        client/internal/lockwatch:
          files: ['${config-path}/client/internal/lockwatch/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/gavel-tx/gavel/txn$, github.com/jackc/pgx/v5/pgconn]
        client/internal/serializable:
          files: ['${config-path}/client/internal/serializable/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/gavel-tx/gavel/txn$, github.com/jackc/pgx/v5]
        client/internal/postgres:
          files: ['${config-path}/client/internal/postgres/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/internal/pgopening$,
            github.com/gavel-tx/gavel/client/internal/branches$,
            github.com/gavel-tx/gavel/client/internal/lockwatch$,
            github.com/gavel-tx/gavel/client/internal/serializable$,
            github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/gavel-tx/gavel/txn$, github.com/jackc/pgx/v5]
        client/pgxtx:
          files: ['${config-path}/client/pgxtx/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/internal/usertext/shell$,
            github.com/gavel-tx/gavel/internal/pglogin$,
            github.com/gavel-tx/gavel/internal/pgopening$,
            github.com/gavel-tx/gavel/client/internal/branches$,
            github.com/gavel-tx/gavel/client/internal/lockwatch$,
            github.com/gavel-tx/gavel/client/internal/serializable$,
            github.com/gavel-tx/gavel/client/internal/postgres$,
            github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/gavel-tx/gavel/txn$, github.com/jackc/pgx/v5]
        client/sqltx:
          files: ['${config-path}/client/sqltx/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/internal/pgopening$,
            github.com/gavel-tx/gavel/client/internal/branches$,
            github.com/gavel-tx/gavel/client/internal/lockwatch$,
            github.com/gavel-tx/gavel/client/internal/serializable$,
            github.com/gavel-tx/gavel/client/internal/postgres$,
            github.com/gavel-tx/gavel/participant/mysql/xabranch$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/gavel-tx/gavel/txn$, github.com/gavel-tx/gavel/internal/pglogin$,
            github.com/gavel-tx/gavel/participant/login$, github.com/go-sql-driver/mysql,
            github.com/jackc/pgx/v5]
        client/internal/callfields:
          files: ['${config-path}/client/internal/callfields/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$, github.com/gavel-tx/gavel/txn$]
        client/grpctx:
          files: ['${config-path}/client/grpctx/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/client/internal/callfields$, github.com/gavel-tx/gavel/txn$,
            google.golang.org/grpc]
        client/connecttx:
          files: ['${config-path}/client/connecttx/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/client/internal/callfields$, connectrpc.com/connect]
        client/httptx:
          files: ['${config-path}/client/httptx/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/client/internal/callfields$, github.com/gavel-tx/gavel/txn$]
        client/remote:
          files: ['${config-path}/client/remote/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/proto/gavel/v1$, github.com/gavel-tx/gavel/proto/wire,
            github.com/gavel-tx/gavel/txn$, google.golang.org/grpc, google.golang.org/protobuf,
            github.com/cenkalti/backoff/v5]
        internal/replicatls:
          files: ['${config-path}/internal/replicatls/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/txlog/etcdlog$,
            github.com/gavel-tx/gavel/txlog/pglog$, github.com/gavel-tx/gavel/txn$]
        coordinator/replica:
          files: ['${config-path}/coordinator/replica/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/client/remote$, github.com/gavel-tx/gavel/coordinator$,
            github.com/gavel-tx/gavel/coordinator/metrics$,
            github.com/gavel-tx/gavel/coordinator/server$,
            github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/internal/replicatls$,
            github.com/gavel-tx/gavel/proto/gavel/v1$,
            github.com/gavel-tx/gavel/coordinator/health$, github.com/prometheus/common/expfmt$,
            github.com/prometheus/client_golang/prometheus$,
            github.com/gavel-tx/gavel/internal/node$, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/witness$, github.com/gavel-tx/gavel/proto/wire$,
            github.com/gavel-tx/gavel/proto/wire/transport$, github.com/gavel-tx/gavel/txlog$,
            github.com/gavel-tx/gavel/txlog/etcdlog$, github.com/gavel-tx/gavel/txlog/pglog$,
            github.com/gavel-tx/gavel/txn$, google.golang.org/grpc, google.golang.org/protobuf]
        client/oteltx:
          files: ['${config-path}/client/oteltx/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/internal/span$, github.com/gavel-tx/gavel/txn$,
            go.opentelemetry.io/otel/attribute, go.opentelemetry.io/otel/codes,
            go.opentelemetry.io/otel/trace]
        client/kvtx:
          files: ['${config-path}/client/kvtx/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/client/internal/branches$,
            github.com/gavel-tx/gavel/participant/kv$, github.com/gavel-tx/gavel/txn$]
        client/gaveltest:
          files: ['${config-path}/client/gaveltest/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$, github.com/gavel-tx/gavel/client/kvtx$,
            github.com/gavel-tx/gavel/coordinator$, github.com/gavel-tx/gavel/participant$,
            github.com/gavel-tx/gavel/participant/kv$, github.com/gavel-tx/gavel/txlog$,
            github.com/gavel-tx/gavel/txlog/vfs$, github.com/gavel-tx/gavel/txn$]
        scripts:
          files: ['${config-path}/scripts/**']
          allow: [$gostd, github.com/gavel-tx/gavel/participant/postgres/pghost$]
        examples:
          files: ['${config-path}/examples/**']
          list-mode: lax
          allow: [github.com/gavel-tx/gavel/client, github.com/gavel-tx/gavel/coordinator,
            github.com/gavel-tx/gavel/docs$, github.com/gavel-tx/gavel/participant,
            github.com/gavel-tx/gavel/proto, github.com/gavel-tx/gavel/txlog,
            github.com/gavel-tx/gavel/txn$, github.com/gavel-tx/gavel/examples]
          deny: [{pkg: github.com/gavel-tx/gavel/}]

        # Test rigs may import any package of the product, unless a rule below is stricter.
        internal/testutil:
          files: ['${config-path}/internal/testutil/**']
          deny: [{pkg: github.com/gavel-tx/gavel/integration},
            {pkg: github.com/gavel-tx/gavel/examples}]
        internal/testutil/kubehost:
          files: ['${config-path}/internal/testutil/kubehost/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/dbserver$,
            github.com/gavel-tx/gavel/internal/etcdhost$,
            github.com/gavel-tx/gavel/internal/testutil/]
        internal/testutil/kvtest:
          files: ['${config-path}/internal/testutil/kvtest/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/txlog/etcdlog$,
            github.com/gavel-tx/gavel/internal/testutil/]
        internal/testutil/languages:
          files: ['${config-path}/internal/testutil/languages/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/testutil/]
        internal/testutil/point:
          files: ['${config-path}/internal/testutil/point/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/txn$]
        internal/testutil/testmain:
          files: ['${config-path}/internal/testutil/testmain/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/testutil/, go.uber.org/goleak]
        internal/testutil/testdb:
          files: ['${config-path}/internal/testutil/testdb/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/etcdhost$,
            github.com/gavel-tx/gavel/internal/subprocess$,
            github.com/gavel-tx/gavel/participant/mysql/mariahost$,
            github.com/gavel-tx/gavel/participant/postgres/pghost$,
            github.com/gavel-tx/gavel/txlog$, github.com/gavel-tx/gavel/txlog/vfs$,
            github.com/gavel-tx/gavel/txn$, github.com/gavel-tx/gavel/internal/testutil/,
            github.com/go-sql-driver/mysql, github.com/jackc/pgx/v5]
        internal/testutil/overlay:
          files: ['${config-path}/internal/testutil/overlay/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/testutil/]
        internal/testutil/proxy:
          files: ['${config-path}/internal/testutil/proxy/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/internal/testutil/,
            github.com/jackc/pgx/v5/pgproto3]
        internal/testutil/apphost:
          files: ['${config-path}/internal/testutil/apphost/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client/pgxtx$,
            github.com/gavel-tx/gavel/coordinator$, github.com/gavel-tx/gavel/coordinator/replica$,
            github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/internal/subprocess$,
            github.com/gavel-tx/gavel/participant/postgres$,
            github.com/gavel-tx/gavel/internal/testutil/, github.com/jackc/pgx/v5]
        internal/testutil/banktest:
          files: ['${config-path}/internal/testutil/banktest/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/client/pgxtx$, github.com/gavel-tx/gavel/coordinator$,
            github.com/gavel-tx/gavel/participant/mysql$,
            github.com/gavel-tx/gavel/participant/mysql/mariahost$,
            github.com/gavel-tx/gavel/participant/mysql/xabranch$,
            github.com/gavel-tx/gavel/participant/postgres$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/gavel-tx/gavel/participant/postgres/pghost$, github.com/gavel-tx/gavel/txn$,
            github.com/gavel-tx/gavel/internal/testutil/, github.com/jackc/pgx/v5]

        # The layers of the binary are term, config, server, lab, command and cli. A
        # package may import the library, other modules, its layer and the layers before it.
        # Commands do not import each other. Only tools that the binary does not link import rigs.
        all-layers:
          files: ['${config-path}/cmd/gavel/internal/**']
          list-mode: lax
          allow: [github.com/gavel-tx/gavel/client, github.com/gavel-tx/gavel/coordinator,
            github.com/gavel-tx/gavel/internal/adoption$,
            github.com/gavel-tx/gavel/docs$, github.com/gavel-tx/gavel/participant,
            github.com/gavel-tx/gavel/proto, github.com/gavel-tx/gavel/txlog,
            github.com/gavel-tx/gavel/txn$, github.com/gavel-tx/gavel/internal/dbserver$,
            github.com/gavel-tx/gavel/internal/etcdhost$,
            github.com/gavel-tx/gavel/internal/etcdkv$, github.com/gavel-tx/gavel/internal/guess$,
            github.com/gavel-tx/gavel/internal/keytable$,
            github.com/gavel-tx/gavel/internal/pgserver$,
            github.com/gavel-tx/gavel/internal/threshold$,
            github.com/gavel-tx/gavel/internal/relay$,
            github.com/gavel-tx/gavel/internal/mysettings$,
            github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/internal/pgsettings$,
            github.com/gavel-tx/gavel/internal/serverlog$, github.com/gavel-tx/gavel/internal/span$,
            github.com/gavel-tx/gavel/internal/node$, github.com/gavel-tx/gavel/internal/mylogin$,
            github.com/gavel-tx/gavel/internal/pglogin$,
            github.com/gavel-tx/gavel/internal/pgvalues$,
            github.com/gavel-tx/gavel/internal/replicatls$,
            github.com/gavel-tx/gavel/internal/dsn/pgurl$,
            github.com/gavel-tx/gavel/internal/subprocess$,
            github.com/gavel-tx/gavel/cmd/gavel/internal,
            github.com/gavel-tx/gavel/cmd/gavel/console$,
            github.com/gavel-tx/gavel/internal/usertext/shell$,
            github.com/gavel-tx/gavel/internal/testutil/, github.com/gavel-tx/gavel/internal/dsn$,
            github.com/gavel-tx/gavel/internal/logstore$,
            github.com/gavel-tx/gavel/internal/usertext$]
          deny: [{pkg: github.com/gavel-tx/gavel/}]
        cmd/gavel/internal/packaging/build:
          files: ['${config-path}/cmd/gavel/internal/packaging/build/*.go']
          list-mode: lax
          deny: &other-layers
            [{pkg: github.com/gavel-tx/gavel/cmd},
            {pkg: github.com/gavel-tx/gavel/internal/testutil}]
        cmd/gavel/internal/term:
          files: ['${config-path}/cmd/gavel/internal/term/**']
          list-mode: lax
          allow: [github.com/gavel-tx/gavel/cmd/gavel/internal/term,
            github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build$]
          deny: *other-layers
        cmd/gavel/internal/config:
          files: ['${config-path}/cmd/gavel/internal/config/**']
          list-mode: lax
          allow: [github.com/gavel-tx/gavel/cmd/gavel/internal/term,
            github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/config]
          deny: *other-layers
        cmd/gavel/internal/server:
          files: ['${config-path}/cmd/gavel/internal/server/**']
          list-mode: lax
          allow: [github.com/gavel-tx/gavel/cmd/gavel/internal/term,
            github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/config,
            github.com/gavel-tx/gavel/cmd/gavel/internal/server]
          deny: *other-layers
        cmd/gavel/internal/lab:
          files: ['${config-path}/cmd/gavel/internal/lab/**',
            '!${config-path}/cmd/gavel/internal/lab/bench/*.go',
            '!${config-path}/cmd/gavel/internal/lab/bench/plot/*.go',
            '!${config-path}/cmd/gavel/internal/lab/bench/shared/*.go',
            '!${config-path}/cmd/gavel/internal/lab/drill/*.go']
          list-mode: lax
          allow: [github.com/gavel-tx/gavel/cmd/gavel/internal/term,
            github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/config,
            github.com/gavel-tx/gavel/cmd/gavel/internal/server,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench/distance$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/child$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/demo$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench/section$]
          deny: *other-layers
        cmd/gavel/internal/lab/bench:
          files: ['${config-path}/cmd/gavel/internal/lab/bench/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/client$,
            github.com/gavel-tx/gavel/client/pgxtx$, github.com/gavel-tx/gavel/client/remote$,
            github.com/gavel-tx/gavel/coordinator$, github.com/gavel-tx/gavel/internal/pause$,
            github.com/gavel-tx/gavel/internal/pglogin$,
            github.com/gavel-tx/gavel/internal/pgsettings$,
            github.com/gavel-tx/gavel/participant/postgres$,
            github.com/gavel-tx/gavel/participant/postgres/pgbranch$,
            github.com/gavel-tx/gavel/txlog/vfs$, github.com/gavel-tx/gavel/txn$,
            google.golang.org/grpc, github.com/jackc/pgx/v5,
            github.com/HdrHistogram/hdrhistogram-go, github.com/prometheus/procfs]
        cmd/gavel/internal/command:
          files: ['${config-path}/cmd/gavel/internal/command/**',
            '!${config-path}/cmd/gavel/internal/command/cli/*.go']
          list-mode: lax
          allow: [github.com/gavel-tx/gavel/cmd/gavel/internal/term,
            github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/config,
            github.com/gavel-tx/gavel/cmd/gavel/internal/server,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench/distance$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/child$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/demo$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/initialize$]
          deny: *other-layers
        cmd/gavel/internal/command/cli:
          files: ['${config-path}/cmd/gavel/internal/command/cli/*.go']
          list-mode: lax
          allow: [github.com/gavel-tx/gavel/cmd/gavel/internal/term,
            github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/config,
            github.com/gavel-tx/gavel/cmd/gavel/internal/server,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench/distance$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/child$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/demo$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/command]
          deny: *other-layers
        cmd/gavel/console:
          files: ['${config-path}/cmd/gavel/console/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/cmd/gavel/internal/command,
            github.com/gavel-tx/gavel/cmd/gavel/internal/term/ui$, github.com/spf13/cobra$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings$,
            github.com/gavel-tx/gavel/internal/node$,
            github.com/gavel-tx/gavel/proto/wire/transport$]
        cmd/gavel/outbox:
          files: ['${config-path}/cmd/gavel/outbox/*.go']
          allow: [github.com/gavel-tx/gavel/outbox$]
        cmd/gavel:
          files: ['${config-path}/cmd/gavel/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/term]
        cmd/gavel/internal/lab/bench/plot:
          files: ['${config-path}/cmd/gavel/internal/lab/bench/plot/*.go']
          allow: [$gostd, github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench$,
            gonum.org/v1/plot]
        cmd/gavel/internal/lab/bench/shared:
          files: ['${config-path}/cmd/gavel/internal/lab/bench/shared/*.go']
          list-mode: lax
          allow: [github.com/gavel-tx/gavel/cmd/gavel/internal/term,
            github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/config,
            github.com/gavel-tx/gavel/cmd/gavel/internal/server,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench/distance$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/child$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/demo$,
            github.com/gavel-tx/gavel/internal/testutil/,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench/section$]
          deny: *other-layers
        cmd/gavel/internal/lab/drill:
          files: ['${config-path}/cmd/gavel/internal/lab/drill/*.go']
          list-mode: lax
          allow: [github.com/gavel-tx/gavel/cmd/gavel/internal/term,
            github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/config,
            github.com/gavel-tx/gavel/cmd/gavel/internal/server,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench/distance$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/child$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/demo$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli$,
            github.com/gavel-tx/gavel/cmd/gavel/console$,
            github.com/gavel-tx/gavel/internal/testutil/]
          deny: *other-layers
        cmd/gavel/internal/packaging:
          files: ['${config-path}/cmd/gavel/internal/packaging/**',
            '!${config-path}/cmd/gavel/internal/packaging/build/*.go']
          list-mode: lax
          allow: [github.com/gavel-tx/gavel/cmd/gavel/internal/term,
            github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/config,
            github.com/gavel-tx/gavel/cmd/gavel/internal/server,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench/distance$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/child$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/demo$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli$]
          deny: *other-layers
        cmd/gavel/internal/testing:
          files: ['${config-path}/cmd/gavel/internal/testing/**']
          list-mode: lax
          allow: [github.com/gavel-tx/gavel/cmd/gavel/internal/term,
            github.com/gavel-tx/gavel/cmd/gavel/internal/packaging/build$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/config,
            github.com/gavel-tx/gavel/cmd/gavel/internal/server,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/bench/distance$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/child$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/lab/demo$,
            github.com/gavel-tx/gavel/cmd/gavel/internal/command/cli$,
            github.com/gavel-tx/gavel/internal/testutil/,
            github.com/gavel-tx/gavel/cmd/gavel/internal/testing]
          deny: *other-layers
