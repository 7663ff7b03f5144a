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
  enable: [depguard, forbidigo, funlen, godoclint, govet, lll, nolintlint, sloglint, staticcheck,
    unused]

  exclusions:
    # The layers, vet and staticcheck also apply to generated code.
    generated: disable
    rules:
      - path: \.pb\.go$|^examples/sqlc/bank/
        linters: [funlen, godoclint, lll]
      - path: _test\.go$
        linters: [depguard, godoclint, sloglint]
      - path-except: _test\.go$
        linters: [forbidigo]
      - path: ^integration/libraries/|^internal/postgres/pglocal/branch_sql\.go$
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
    sloglint:
      key-naming-case: snake
      # The handler writes these keys.
      forbidden-keys: [time, level, msg]
      no-mixed-args: false
      custom-funcs:
        - name: (*github.com/gavel-tx/gavel/internal/coordinator/core.Core).logLine
          msg-pos: 1
          args-pos: 2
    staticcheck:
      # The defaults of the staticcheck command.
      checks: [all, -QF*, -SA9003, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023]

    # The layers. An import must pass every rule that matches its file. A path that ends in $ is one
    # package, and any other path is a prefix; within a list, a prefix must not cover another entry.
    # integration/tidy shows that each rule can fail, and checks indirect imports.
    depguard:
      rules:
        # The product imports no test code.
        product:
          files:
            - $all
            - '!${config-path}/{integration,benchmarks,internal/testutil}/**'
            - '!${config-path}/cmd/gavel/internal/{testing,lab/drill}/**'
          deny:
            - pkg: github.com/gavel-tx/gavel/internal/testutil
            - pkg: github.com/gavel-tx/gavel/cmd/gavel/internal/testing
            - pkg: github.com/gavel-tx/gavel/integration
            - pkg: github.com/gavel-tx/gavel/benchmarks
        # Libraries import no program.
        libraries:
          files:
            - $all
            - '!${config-path}/{cmd,examples,integration}/**'
          deny:
            - pkg: github.com/gavel-tx/gavel/cmd
            - pkg: github.com/gavel-tx/gavel/examples
            - pkg: github.com/gavel-tx/gavel/integration
        # Every layer imports these packages.
        vocabulary:
          files:
            - '${config-path}/{txn,participant,participant/login}/*.go'
          allow:
            - $gostd
            - github.com/gavel-tx/gavel/txn$
            - github.com/google/uuid
        # The lowest layer of internal/ knows only the vocabulary, so every layer can import it.
        internal-base:
          files:
            - '${config-path}/internal/base/**'
          list-mode: lax
          allow:
            - github.com/gavel-tx/gavel/internal/base/
            - github.com/gavel-tx/gavel/participant$
            - github.com/gavel-tx/gavel/participant/login$
            - github.com/gavel-tx/gavel/txn$
          deny:
            - pkg: github.com/gavel-tx/gavel/
        # The rules of the database servers know no log, transport, resource or client.
        server-rules:
          files:
            - '${config-path}/internal/{postgres,mysql}/**'
          list-mode: lax
          allow:
            - github.com/gavel-tx/gavel/internal/base/
            - github.com/gavel-tx/gavel/internal/mysql/
            - github.com/gavel-tx/gavel/internal/postgres/
            - github.com/gavel-tx/gavel/internal/session$
            - github.com/gavel-tx/gavel/participant/login$
            - github.com/gavel-tx/gavel/txn$
          deny:
            - pkg: github.com/gavel-tx/gavel/
        # These folders of internal/ are built on the libraries. The exceptions are the public
        # interfaces of node and etcdkv.
        internal-top:
          files:
            - '${config-path}/{client,coordinator,participant,proto,txlog}/**'
            - '${config-path}/internal/{coordinator,keytable,session,wire}/**'
            - '!${config-path}/{coordinator/replica,txlog/etcdlog/etcdclient}/**'
          deny:
            - pkg: github.com/gavel-tx/gavel/internal/lab
            - pkg: github.com/gavel-tx/gavel/internal/logstore
            - pkg: github.com/gavel-tx/gavel/internal/node
            - pkg: github.com/gavel-tx/gavel/internal/relay
        # Logs, adapters and shared code know neither the coordinator nor the SDK. The exceptions
        # connect a log to a coordinator, or run a coordinator.
        below-coordinator:
          files:
            - '${config-path}/{txlog,participant,proto,internal,outbox}/**'
            - '!${config-path}/txlog/{pglog,etcdlog/etcdclient}/**'
            - '!${config-path}/internal/{coordinator,lab,logstore,node,testutil}/**'
          deny:
            - pkg: github.com/gavel-tx/gavel/coordinator
            - pkg: github.com/gavel-tx/gavel/internal/coordinator
            - pkg: github.com/gavel-tx/gavel/client
        # The coordinator reaches resources through interfaces. Only a replica is also a client.
        coordinator:
          files:
            - '${config-path}/{coordinator,internal/coordinator}/**'
            - '!${config-path}/coordinator/replica/**'
          deny:
            - pkg: github.com/gavel-tx/gavel/internal/mysql
            - pkg: github.com/gavel-tx/gavel/internal/postgres
            - pkg: github.com/gavel-tx/gavel/internal/session/
            - pkg: github.com/gavel-tx/gavel/client
            - pkg: github.com/gavel-tx/gavel/participant/
        # The SDK reaches the coordinator through interfaces.
        sdk:
          files:
            - '${config-path}/client/**'
            - '!${config-path}/client/gaveltest/**'
          deny:
            - pkg: github.com/gavel-tx/gavel/coordinator
            - pkg: github.com/gavel-tx/gavel/internal/coordinator
            - pkg: github.com/gavel-tx/gavel/txlog
            - pkg: github.com/gavel-tx/gavel/participant/postgres$
            - pkg: github.com/gavel-tx/gavel/participant/mysql$
        # The simulations run these packages, so they use no lock, network or file.
        no-io:
          files:
            - '${config-path}/coordinator/protocol/**'
            - '${config-path}/internal/coordinator/{record,core,health}/**'
          allow:
            - $gostd
            - github.com/gavel-tx/gavel/txn$
            - github.com/gavel-tx/gavel/txlog$
            - github.com/gavel-tx/gavel/txlog/vfs$
            - github.com/gavel-tx/gavel/participant$
            - github.com/gavel-tx/gavel/coordinator/protocol
            - github.com/gavel-tx/gavel/internal/coordinator/record$
            - github.com/gavel-tx/gavel/internal/keytable$
            - github.com/gavel-tx/gavel/internal/base/threshold$
            - github.com/gavel-tx/gavel/internal/base/usertext/shell$
          deny:
            - pkg: sync
            - pkg: context
            - pkg: net
            - pkg: os
        # The state machine also has no clock, randomness, log or resource.
        deterministic:
          files:
            - '${config-path}/coordinator/protocol/**'
          deny:
            - pkg: time
            - pkg: math/rand
            - pkg: crypto/rand
            - pkg: github.com/gavel-tx/gavel/txlog
            - pkg: github.com/gavel-tx/gavel/participant
            - pkg: github.com/gavel-tx/gavel/internal/keytable
        # Only a database's adapters import its driver.
        drivers:
          files:
            - '${config-path}/{client,coordinator,participant,proto,txlog}/**'
            - '${config-path}/internal/{coordinator,session,wire}/**'
            - '!${config-path}/internal/session/pgsession/**'
            - '!${config-path}/client/{pgxtx,sqltx}/**'
            - '!${config-path}/client/internal/{helpers,lockwatch,postgres,serializable}/**'
            - '!${config-path}/participant/{postgres,mysql,service/pgjournal}/**'
            - '!${config-path}/txlog/{pglog,etcdlog/etcdclient}/**'
          deny:
            - pkg: github.com/jackc
            - pkg: github.com/go-sql-driver
            - pkg: go.etcd.io/etcd
        # Only transports import gRPC and the generated code.
        transports:
          files:
            - '${config-path}/{client,coordinator,participant,txlog}/**'
            - '!${config-path}/client/{remote,grpctx}/**'
            - '${config-path}/internal/{coordinator,mysql,postgres,session}/**'
            - '!${config-path}/coordinator/{replica,oteltrace}/**'
            - '!${config-path}/internal/coordinator/{server,rpctable}/**'
            - '!${config-path}/participant/remote/**'
            - '!${config-path}/participant/kv/service*.go'
          deny:
            - pkg: github.com/gavel-tx/gavel/proto
            - pkg: github.com/gavel-tx/gavel/internal/wire
            - pkg: google.golang.org/
        # Users must be able to copy the examples.
        examples:
          files:
            - '${config-path}/examples/**'
          deny:
            - pkg: github.com/gavel-tx/gavel/internal
            - pkg: github.com/gavel-tx/gavel/cmd
        # The binary's output and configuration are below its servers and tools.
        binary-base:
          files:
            - '${config-path}/cmd/gavel/internal/{term,config}/**'
          deny:
            - pkg: github.com/gavel-tx/gavel/cmd/gavel/internal/server
            - pkg: github.com/gavel-tx/gavel/cmd/gavel/internal/lab
            - pkg: github.com/gavel-tx/gavel/cmd/gavel/internal/command
        # Commands are the top layer, and do not import each other. dev runs the plan of init.
        commands:
          files:
            - '${config-path}/cmd/gavel/internal/{server,lab,command}/**'
            - '!${config-path}/cmd/gavel/internal/{command/cli,lab/drill}/**'
          list-mode: lax
          allow:
            - github.com/gavel-tx/gavel/cmd/gavel/internal/command/setup/initialize$
          deny:
            - pkg: github.com/gavel-tx/gavel/cmd/gavel/internal/command
