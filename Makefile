# The commands of this project. `make` alone lists them.

# The options are not in .SHELLFLAGS, which make 3.81 of macOS ignores.
SHELL := /bin/bash -euo pipefail
.DEFAULT_GOAL := help

GO    ?= go
TOOL  := $(GO) tool -modfile=proto/tools/go.mod

# One set of flags for the binary, the packages and the tests, so Go compiles each package once.
export CGO_ENABLED := 0
export GOFLAGS     := $(filter-out -trimpath,$(shell $(GO) env GOFLAGS)) -trimpath

.PHONY: help
help: ## list these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## build bin/gavel, static and without paths of this machine
	$(GO) build -o bin/gavel ./cmd/gavel

# Each platform compiles for minutes. To build only one: make package PLATFORMS=linux/amd64
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

.PHONY: package
package: ## what users install, in build/package: the binary's packages for all PLATFORMS, and the clients
	deploy/package.sh $(PLATFORMS)
	for script in clients/*/package.sh; do "$$script" build/package || exit; done

.PHONY: package-gavel
package-gavel: ## only the binary's packages, for this platform; needs no Python, npm or Maven
	deploy/package.sh

.PHONY: package-binary package-python package-node package-java
package-binary:
	SYSTEM_PACKAGES= deploy/package.sh

package-python: package-binary ## the two wheels for this machine, in build/package
	clients/python/package.sh build/package

package-node: package-binary ## the two npm packages for this machine, in build/package
	clients/typescript/package.sh build/package

package-java: package-binary ## the two Maven archives for this machine, in build/package
	clients/java/package.sh build/package

.PHONY: image
image: build ## the container image gavel:dev
	docker build -f deploy/Dockerfile -t gavel:dev \
		--build-arg VERSION="$$(bin/gavel --version | awk '{ print $$NF }')" .

.PHONY: demo
demo: build ## kill a coordinator between decision and phase two, and see that nothing is lost
	@scripts/with-postgres --optional bin/gavel demo

.PHONY: dev
dev: build ## a playground: a coordinator with its console, and two databases
	@scripts/with-postgres --optional bin/gavel dev

# Other packages for any test target: make test PKG=./txlog/...
PKG ?=
# More flags of go test: make test-clients TESTFLAGS='-run "TestPython|TestStorm"'
TESTFLAGS ?=
# How many packages are tested at a time. Tests often wait for servers, so it is one more than the cores.
JOBS ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 1)))
# Where the events of a test run are kept, as `go doc test2json` describes them. Until the run ends, the
# name has its process id appended, so two runs do not count each other's tests.
EVENTS ?= build/$@.json
# A run skips the tests of the tiers before this tier.
FIRST_TIER := quick
# $(call run_tests,FLAGS,PACKAGES)
run_tests = scripts/with-postgres "$$(CGO_ENABLED=0 $(TOOL) -n gotestsum)" --format pkgname --jsonfile $(EVENTS).$$$$ \
	--post-run-command integration/report/report.sh --raw-command -- \
	scripts/go-test '$(or $(PKG),$(2))' -json -p=$(JOBS) -timeout=60m \
	-exec="'$(CURDIR)/scripts/run-test-binary' $(FIRST_TIER)" $(1) $(SELECTION) $(TESTFLAGS)
# $(call packages_with,REGEXP) lists the packages in which a test file matches.
packages_with = $(sort $(patsubst %/,./%,$(dir $(shell git grep --untracked -lE '$(1)' -- '*_test.go' ':!*/testdata/*'))))

# The nested modules, whose dependencies users of gavel do not inherit.
MODULES := integration/libraries integration/deploy benchmarks/plot
QUICK   := ./... ./integration/deploy/compose ./benchmarks/plot
TAGGED   = $(call packages_with,^//go:build integration)
SOAKED   = $(call packages_with,^//go:build soak)
# The packages for the race detector. % matches the packages below a folder.
RACED    = $(filter ./client ./client/% ./coordinator ./txlog ./txlog/pglog ./proto/wire/transport \
	$(addprefix ./coordinator/,internal/deadlock replica) \
	$(addprefix ./internal/,coordinator/server coordinator/server/access relay session) \
	$(addprefix ./participant/,kv mysql postgres remote service),$(call packages_with,^func Test))
# Packages start in the order of the command line, so the longest ones come first.
SLOW    := $(addprefix ./integration/,clients faults system guides mutants released) \
	$(addprefix ./cmd/gavel/internal/,testing/operations command/setup/initialize) ./txlog/pglog ./participant/mysql
slow_first = $(filter $(1),$(SLOW)) $(filter-out $(SLOW),$(1))

GATE_TOOLS := etcd clients peers browser mariadb-11.8 mysql-8.4 grpcurl
SOAK_TOOLS := $(GATE_TOOLS) etcd-releases keycloak oauth2-proxy mysql-8.0 mysql-9 mariadb-10.5 mariadb-10.11 \
	gh-ost kafka kubernetes $(addprefix postgresql-,14 15 16 17 18)

.PHONY: test tools test-gate test-gate-race test-race test-release
test: ## the quick tests, on real PostgreSQL; needs no root
	@$(call run_tests,,$(QUICK))

tools: ## install the pinned tools of the gate; each target below installs what it needs
	@scripts/install-tools $(GATE_TOOLS)

test-gate: FIRST_TIER := integration
test-gate: tools ## the tests with the tag integration, of all areas, without those of make test
	@$(call run_tests,-tags=integration,$(call slow_first,$(TAGGED)))

# The two skipped tests enumerate crashes, which takes minutes under the detector. MySQL's adapter has no quick tests.
test-gate-race: tools ## the gate's part of test-race: the quick tests, and the contract of MySQL's adapter
	@CGO_ENABLED=1 $(call run_tests,-race -skip='^TestEvery(Crash|Kill)$$',$(RACED))
	@CGO_ENABLED=1 $(call run_tests,-race -tags=integration -run='^Test(Conformance|Delegate)$$',./participant/mysql)

test-race: ## the coordinator, logs, the SDK, adapters, replicas and the relay under the race detector
	@scripts/install-tools etcd mariadb-11.8 mysql-8.4
	@CGO_ENABLED=1 $(call run_tests,-tags=integration -race,$(call slow_first,$(RACED)))

# Some of the parts in scripts/release-parts.txt: make test-release ONLY='faults guides'
ONLY ?=
test-release: export GAVEL_REDUCED_MATRIX := 1
test-release: ## what a release needs in addition to the gate, in parts; a new run skips the parts that have passed
	@MAKE='$(MAKE)' scripts/test-release scripts/release-parts.txt $(ONLY)

# The parts of test-release set OMITTED and SELECTION.
.PHONY: test-race-rest test-soak
test-race-rest: FIRST_TIER := integration
test-race-rest: test-race

test-soak: FIRST_TIER := soak
test-soak:
	@scripts/install-tools $(SOAK_TOOLS)
	@$(call run_tests,-tags=soak,$(call slow_first,$(filter-out $(OMITTED),$(SOAKED))))

# $(call test_area,TOOLS,PACKAGES[,TAG])
test_area = scripts/install-tools $(1) && $(call run_tests,-tags=$(or $(3),integration),$(2))

.PHONY: test-clients test-replicas test-console test-brokers test-guides test-deployment test-compose test-mutants released
test-clients: ## the clients for Python, TypeScript and Java
	@$(call test_area,clients etcd mariadb-11.8,./integration/clients)

test-replicas: ## replicas, and the log in PostgreSQL or etcd
	@$(call test_area,etcd,./txlog/pglog ./coordinator/replica ./txlog/etcdlog/... ./internal/logstore/etcdkv ./internal/node)

test-console: ## the console, also in Chromium
	@$(call test_area,browser etcd,./cmd/gavel/internal/server/console ./cmd/gavel/internal/testing/console,soak)

test-brokers: ## the relay, also with Kafka, NATS and nginx
	@$(call test_area,kafka,./outbox ./internal/relay/... ./integration/libraries,soak)

test-guides: ## the code of the guides, and the examples
	@$(call test_area,clients etcd mariadb-11.8 mysql-8.4 grpcurl,./integration/guides,soak)

test-deployment: ## packages, the image and the chart; needs root
	@$(call test_area,kubernetes etcd mariadb-11.8,./integration/deploy/...,soak)

# Some of the parts: make test-compose PARTS='tutorial etcd'
PARTS ?=
test-compose: ## the Compose files on a real Docker Engine; is skipped without root and namespaces
	@integration/deploy/compose/engine/run.sh $(PARTS)

test-mutants: ## a sample of the wrong lines that tests must notice
	@$(call test_area,etcd mariadb-11.8,./integration/mutants)

released: ## run the last release's guides and examples, and open the stored data of every release
	@$(call test_area,clients etcd mariadb-11.8 mysql-8.4 grpcurl,./integration/released,soak)

# The seed of soak. Pass the printed one to repeat a run.
SEED := $(shell date +%s)
soak soak-%: export GAVEL_SEED := $(SEED)

.PHONY: soak soak-long soak-race
soak: ## the packages with tests of the tag soak, with a fresh seed
	@echo SEED=$(SEED) && scripts/install-tools $(SOAK_TOOLS)
	@$(call run_tests,-tags=soak -timeout=4h,$(SOAKED))

soak-long: ## the explorer, the simulations and the crash tests at their largest size
	@echo SEED=$(SEED) && scripts/install-tools etcd mariadb-11.8
	@GAVEL_EXPLORE=deep GAVEL_FULL=1 GAVEL_KILLS=200 GAVEL_READS=100000 \
		$(call run_tests,-tags=soak -timeout=4h,$(addprefix ./integration/,model/explore faults isolation))
	@$(call run_tests,-tags=soak -run=TestFreshWorlds -sim.duration=8m,./integration/model/sim/...)
	@$(call run_tests,-tags=soak -run=TestUnderFire -fire=10,./txlog)
	@$(call run_tests,-tags=soak -run=TestKeysLevelOff -keys.duration=10m -keys.retention=2m,./txlog/pglog)

soak-race: ## all quick tests under the race detector, with a fresh seed
	@echo SEED=$(SEED)
	@CGO_ENABLED=1 RAPID_CHECKS=200 $(call run_tests,-race,$(QUICK))

# Some rows of the contract: make soak-newest ROWS=commits/python
ROWS ?=
# The table of versions in docs is rewritten only in the copy.
.PHONY: soak-newest
soak-newest: ## the clients' contract on the newest release of each library, in a copy of the tree
	@echo SEED=$(SEED) && scripts/pin-newest && build/_newest/scripts/install-tools mariadb-11.8
	@$(MAKE) -C build/_newest test PKG=./integration/clients EVENTS='$(abspath $(EVENTS))' \
		TESTFLAGS='-tags=soak -timeout=4h -run "^TestContract\b/$(ROWS)" -rewrite'

# More flags for the parts: make bench BENCH_ARGS='--rounds 9 --clients 8,32' SHARED_ARGS='-kills 5'
# READS_ARGS='-before OLDER_GAVEL' ISOLATION_ARGS='-rounds 15' PGLOG_ARGS='-kills 5' PEERS_ARGS='-only python'
BENCH_ARGS  ?=
SHARED_ARGS ?=
READS_ARGS  ?=
ISOLATION_ARGS ?=
PGLOG_ARGS  ?=
PEERS_ARGS  ?=
BENCH       := build/bench
BENCH_PAGE  := docs/reference/benchmarks.md
RUN_READS   = $(GO) run ./benchmarks/reads -gavel bin/gavel
RUN_ISOLATION = $(RUN_READS) -isolation -duration 700ms -out $(BENCH)/isolation.md $(ISOLATION_ARGS)
RUN_PGLOG   = $(GO) run ./benchmarks/shared -pglog -rounds 9 -kills 20 -duration 3s -out $(BENCH)/pglog.md $(PGLOG_ARGS)
PEERS       := benchmarks/peers
RUN_PEERS   = scripts/with-postgres $(GO) run ./$(PEERS) -rounds 7 $(PEERS_ARGS)
# $(call publish_section,FILE[,PAGE]) replaces the sections of the page whose headings are in FILE.
publish_section = page=$(or $(2),$(BENCH_PAGE)); \
	awk 'NR == FNR { if (/^\#\# /) { heading = $$0; missing++ } text[heading] = text[heading] $$0 "\n"; next } \
	/^\#\# / { if (skip) print ""; skip = ($$0 in text); if (skip) { sub(/\n+$$/, "", text[$$0]); print text[$$0]; missing-- } } \
	!skip; END { exit missing }' $(1) $$page > $(BENCH)/bench.md && cp $(BENCH)/bench.md $$page
# A run of only some lines is not published.
publish_peers = $(if $(findstring -only,$(PEERS_ARGS)),,$(call publish_section,$(1),$(2)))

.PHONY: bench bench-report
bench-report: build
	mkdir -p $(BENCH)
	bin/gavel bench --report $(BENCH)/report.json --report $(BENCH)/report.md $(BENCH_ARGS)
	$(GO) -C benchmarks/plot run . -in "$(abspath $(BENCH))/report.json" -out "$(abspath $(BENCH))/report.svg"

bench: bench-report ## what a commit costs, against the same by hand, and how fast a standby takes over; its first report alone takes 15 minutes
	$(GO) run ./benchmarks/shared -gavel bin/gavel -out $(BENCH)/shared.md $(SHARED_ARGS)
	$(RUN_PGLOG)
	$(RUN_READS) -out $(BENCH)/reads.md $(READS_ARGS)
	$(RUN_ISOLATION)
	@echo "report: $(BENCH)/report.{json,md,svg}, $(BENCH)/{shared,pglog,reads,isolation}.md"

.PHONY: bench-publish
bench-publish: ## put the reads and isolation levels of the last make bench into docs
	$(call publish_section,$(BENCH)/reads.md)
	$(call publish_section,$(BENCH)/isolation.md)

.PHONY: bench-levels
bench-levels: build ## measure consistent reads and the isolation levels of writers, for docs; seven minutes
	mkdir -p $(BENCH)
	$(RUN_READS) -out $(BENCH)/reads.md $(READS_ARGS)
	$(RUN_ISOLATION)
	$(MAKE) bench-publish

.PHONY: bench-pglog
bench-pglog: build ## measure only the log in PostgreSQL and replicas; five minutes
	mkdir -p $(BENCH)
	$(RUN_PGLOG)

.PHONY: bench-overhead
bench-overhead: build ## measure what Django, SQLAlchemy and Spring pay at one database, for docs; six minutes
	mkdir -p $(BENCH)
	$(GO) run ./benchmarks/overhead -rounds 25 -out $(BENCH)/overhead.md
	$(call publish_section,$(BENCH)/overhead.md)

.PHONY: bench-sdk
bench-sdk: bench-report ## run only gavel bench; 80 seconds a round

.PHONY: bench-workers bench-peers bench-cloud bench-mysql bench-markers bench-lock-times bench-recovery bench-overload
bench-workers: build
	mkdir -p $(BENCH)
	$(PEERS)/workers/build.sh "$(abspath build/_peers)"

bench-peers: bench-workers ## compare all clients with Atomikos, Narayana and hand-written code, for docs; 50 minutes
	$(RUN_PEERS) -out $(BENCH)/peers.md
	$(call publish_peers,$(BENCH)/peers.md)
	$(if $(findstring -only,$(PEERS_ARGS)),,cp $(BENCH)/peers.svg docs/peers.svg)
	$(if $(findstring -only,$(PEERS_ARGS)),,$(MAKE) -j1 bench-cloud bench-mysql)

bench-cloud: bench-workers ## compare Go and JTA with their peers on a slow disk and across zones, for docs; ten minutes
	scripts/with-postgres $(GO) run ./$(PEERS) -cloud -rounds 7 -duration 1200ms -warm-up 150s $(PEERS_ARGS) \
		-out $(BENCH)/cloud.md
	$(call publish_peers,$(BENCH)/cloud.md)

bench-mysql: bench-workers ## compare Go and Java with Atomikos at MariaDB and MySQL, for docs; ten minutes
	$(GO) run ./$(PEERS) -mysql -rounds 7 -duration 1500ms -warm-up 4m $(PEERS_ARGS) -out $(BENCH)/mysql.md
	$(call publish_peers,$(BENCH)/mysql.md)

bench-markers: bench-workers ## compare markers with XA at MariaDB and MySQL, for docs; ten minutes
	$(GO) run ./$(PEERS) -markers -rounds 5 -duration 1s -warm-up 1m $(PEERS_ARGS) -out $(BENCH)/markers.md
	$(call publish_peers,$(BENCH)/markers.md)

bench-lock-times: build ## measure only the lock times of bench-markers, for docs; two minutes
	mkdir -p $(BENCH)
	$(GO) run ./$(PEERS) -markers -only lock-times $(PEERS_ARGS) -out $(BENCH)/lock-times.md
	$(call publish_peers,$(BENCH)/lock-times.md)

bench-recovery: bench-workers ## measure how long each fault blocks other work, and what planned events fail, for docs; 15 minutes
	rm -rf $(BENCH)/recovery
	$(RUN_PEERS) -recovery -journals $(BENCH)/recovery -out $(BENCH)/recovery.md \
		-etcd "$$($(GO) tool -n -modfile=internal/testutil/testdb/etcd.mod server)"
	$(call publish_peers,$(BENCH)/recovery.md,docs/internals/blocking.md)

OVERLOAD ?= 1m
bench-overload: bench-workers ## count failed transactions on an overloaded machine without faults; OVERLOAD=1m
	rm -rf $(BENCH)/overload
	$(RUN_PEERS) -overload $(OVERLOAD) -journals $(BENCH) -out $(BENCH)/overload.md

.PHONY: check
check: lint modules clients scripts workflows generated ## linters, type checkers, generated code
	@echo "check: good"

.PHONY: lint
lint: ## golangci-lint; PKG=./txlog/... for some packages
	scripts/lint $(PKG)

# Nothing is kept, so the compiler need not optimize.
CROSS = $(GO) build -gcflags='all=-N -l -dwarf=false'
.PHONY: cross
cross: ## compile for Windows and macOS
	GOOS=windows GOARCH=amd64 $(CROSS) ./client/... ./coordinator/... ./participant/... ./proto/... ./txlog/... ./txn/... \
		./docs ./outbox ./examples/...
	GOOS=darwin GOARCH=arm64 $(CROSS) ./...

.PHONY: scripts
scripts:
	shellcheck .ci/run deploy/package.sh scripts/{go-test,install-tools,lint,pin-newest,run-test-binary,test-release,with-postgres} clients/*/*.sh clients/java/driver/*.sh \
		$(PEERS)/workers/{*.sh,run} benchmarks/overhead/{python,spring/run}
	shellcheck -x -a integration/deploy/compose/engine/run.sh

.PHONY: workflows
workflows:
	$(GO) tool -modfile=deploy/tools/actionlint.mod actionlint

.PHONY: vulncheck
vulncheck: ## look for known vulnerabilities in what gavel calls; needs the internet
	$(GO) tool -modfile=deploy/tools/go.mod govulncheck ./...

# mypy and ruff, tsc and eslint, javac's -Xlint. In a fresh clone they mostly wait for downloads.
.PHONY: clients
clients:
	printf '%s\n' clients/*/check.sh | xargs -n 1 -P 3 bash
	$(PEERS)/workers/check.sh

.PHONY: modules
modules:
	$(GO) mod verify
	for module in . $(MODULES); do $(GO) -C $$module mod tidy -diff || exit; done

.PHONY: generate
generate: ## write the generated code again: the protos, and the clients' SQL
	proto/generate.sh
	$(GO) run ./internal/postgres/branchsql/generate
	$(GO) run ./internal/mysql/branchsql/generate

.PHONY: generated
generated:
	proto/generate.sh --check

.PHONY: clean
clean: ## remove what builds and tests left behind
	rm -rf bin build
