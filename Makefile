# The commands of this project. `make` alone lists them.

SHELL       := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

GO    ?= go
TOOL  := $(GO) tool -modfile=proto/tools/go.mod

# One set of flags for the binary, the packages and the tests, so Go compiles each package once.
export CGO_ENABLED := 0
export GOFLAGS     := $(filter-out -trimpath,$(shell $(GO) env GOFLAGS)) -trimpath

.PHONY: help
help: ## list these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## build bin/gavel, static and without paths of this machine
	$(GO) build -o bin/gavel ./cmd/gavel

.PHONY: package
package: package-gavel ## what users install, in build/package: tar.gz, deb, rpm and the clients
	for script in clients/*/package.sh; do "$$script" build/package; done

.PHONY: package-gavel
package-gavel: ## the same without the clients, which need Python, npm and Maven
	deploy/package.sh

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

# Only some packages: make test PKG=./txlog/...
PKG    ?=
# More flags of integration/runtier: make test TIER_ARGS='-jobs 1'
TIER_ARGS ?=
# Where the events of a test run are kept, as `go doc test2json` describes them. Until the run ends, the
# name has its process id appended, so two runs do not count each other's tests.
EVENTS ?= build/$@.json
RUN_TIER = scripts/with-postgres $(TOOL) gotestsum --format pkgname --jsonfile $(EVENTS).$$$$ \
	--post-run-command integration/report/report.sh --raw-command -- $(GO) run ./integration/runtier $(TIER_ARGS)

.PHONY: test
test: ## the quick tests, on real PostgreSQL; needs no root
	@$(RUN_TIER) quick $(PKG)

.PHONY: test-gate
test-gate: ## the other tests of .ci/run, which installs what they need
	@$(RUN_TIER) gate $(PKG)

.PHONY: test-race
test-race: ## the SDK with its databases, the servers and the relay under the race detector
	@$(RUN_TIER) race $(PKG)

DURATION ?= 2h
.PHONY: soak
soak: ## the long form of each kind of test, with fresh seeds; DURATION=2h
	$(GO) run ./integration/soak -duration $(DURATION)

# More flags for the parts: make bench BENCH_ARGS='--rounds 9 --clients 8,32' SHARED_ARGS='-kills 5'
# READS_ARGS='-before OLDER_GAVEL' ISOLATION_ARGS='-rounds 15' PGLOG_ARGS='-kills 5'
BENCH_ARGS  ?=
SHARED_ARGS ?=
READS_ARGS  ?=
ISOLATION_ARGS ?=
PGLOG_ARGS  ?=
BENCH       := build/bench
RUN_READS   = $(GO) run ./cmd/gavel/internal/lab/bench/reads -gavel bin/gavel
RUN_ISOLATION = $(RUN_READS) -isolation -duration 700ms -out $(BENCH)/isolation.md $(ISOLATION_ARGS)
RUN_PGLOG   = $(GO) run ./cmd/gavel/internal/lab/bench/shared -pglog -rounds 15 -duration 3s -out $(BENCH)/pglog.md $(PGLOG_ARGS)
.PHONY: bench
bench: build ## what a commit costs, against the same by hand, and how fast a standby takes over; its first report alone takes 15 minutes
	mkdir -p $(BENCH)
	bin/gavel bench --report $(BENCH)/report.json --report $(BENCH)/report.md $(BENCH_ARGS)
	$(GO) -C cmd/gavel/internal/lab/bench/plot run . -in "$(abspath $(BENCH))/report.json" -out "$(abspath $(BENCH))/report.svg"
	$(GO) run ./cmd/gavel/internal/lab/bench/shared -gavel bin/gavel -out $(BENCH)/shared.md $(SHARED_ARGS)
	$(RUN_PGLOG)
	$(RUN_READS) -out $(BENCH)/reads.md $(READS_ARGS)
	$(RUN_ISOLATION)
	@echo "report: $(BENCH)/report.{json,md,svg}, $(BENCH)/{shared,pglog,reads,isolation}.md"

.PHONY: bench-publish
bench-publish: ## put the report of the last make bench into docs
	cp $(BENCH)/report.svg docs/bench.svg
	sed '1a \\n![the same as a picture](bench.svg)' $(BENCH)/report.md | cat - $(BENCH)/{reads,isolation,shared,pglog}.md > docs/bench.md

.PHONY: bench-levels
bench-levels: build ## measure only the isolation levels of writers, and replace their section in docs; three minutes
	mkdir -p $(BENCH)
	$(RUN_ISOLATION)
	{ sed -E '/^## (Isolation for writers|Several coordinators)/,$$d' docs/bench.md; sed 1d $(BENCH)/isolation.md; \
		echo; sed -n '/^## Several coordinators/,$$p' docs/bench.md; } > $(BENCH)/bench.md
	cp $(BENCH)/bench.md docs/bench.md

.PHONY: bench-pglog
bench-pglog: ## measure only the log in PostgreSQL and replicas, and replace their section in docs; five minutes
	mkdir -p $(BENCH)
	$(RUN_PGLOG)
	printf '%s\n' "$$(sed '/^## A log in PostgreSQL/,$$d' docs/bench.md)" | cat - $(BENCH)/pglog.md > $(BENCH)/bench.md
	cp $(BENCH)/bench.md docs/bench.md

.PHONY: check
check: format vet staticcheck tidy modules clients scripts workflows generated ## formatters, linters, type checkers, generated code
	@echo "check: good"

.PHONY: vet
vet:
	$(GO) vet ./...

.PHONY: staticcheck
staticcheck:
	$(TOOL) staticcheck ./...

.PHONY: scripts
scripts:
	shellcheck .ci/run scripts/with-postgres clients/*/*.sh clients/java/driver/*.sh

.PHONY: workflows
workflows:
	$(GO) tool -modfile=deploy/tools/actionlint.mod actionlint

.PHONY: vulncheck
vulncheck: ## look for known vulnerabilities in what gavel calls; needs the internet
	$(GO) tool -modfile=deploy/tools/go.mod govulncheck ./...

.PHONY: format
format:
	@unformatted=$$(find . -name '*.go' -not -path './b*/*' -exec gofmt -l {} +); \
	if [ -n "$$unformatted" ]; then \
		echo "run gofmt -w on:" $$unformatted; exit 1; \
	fi

# The import graph, the limits of shape, the module's archive and the measures, which -v prints.
.PHONY: tidy
tidy:
	$(GO) test -count=1 -v -run '^Test(Tree|ChangedLines|Closures|Folders|Archive|Measures)$$' ./integration/tidy \
		-base "$$(git rev-parse -q --verify origin/main || echo HEAD)"
	$(GO) mod verify
	$(GO) mod tidy -diff

# mypy and ruff, tsc and eslint, javac's -Xlint. In a fresh clone they mostly wait for downloads.
.PHONY: clients
clients:
	printf '%s\n' clients/*/check.sh | xargs -n 1 -P 3 bash

# The nested modules, whose dependencies users of gavel do not inherit. tier.Modules has the same list.
MODULES := integration/libraries integration/deploy cmd/gavel/internal/lab/bench/plot
.PHONY: modules
modules:
	for module in $(MODULES); do \
		$(GO) -C $$module vet ./...; \
		$(GO) -C $$module mod tidy -diff; \
		$(GO) -C $$module tool -modfile="$(CURDIR)/proto/tools/go.mod" staticcheck ./...; \
	done

.PHONY: released
released: ## compare the APIs, commands, routes and stored data with what was released
	$(GO) test -count=1 ./integration/released

.PHONY: generate
generate: ## write the generated code anew from the protos
	proto/generate.sh

.PHONY: generated
generated:
	proto/generate.sh --check

.PHONY: clean
clean: ## remove what builds and tests left behind
	rm -rf bin build
