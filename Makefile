# `make` alone lists the targets. build, test and demo need Go and nothing else.

SHELL := /bin/bash

# The version is declared in version.go. A development version also names its commit, and a build
# with uncommitted changes ends in +dirty.
DECLARED    := $(shell sed -n 's/^const declaredVersion = "\(.*\)"$$/\1/p' cmd/ha-dispatcher/version.go)
COMMIT      := $(shell git describe --always --abbrev=7 --exclude '*' --dirty=' dirty' 2>/dev/null)
VERSION     ?= $(DECLARED)$(if $(filter %~dev,$(DECLARED)),$(addprefix +,$(firstword $(COMMIT))))$(addprefix +,$(word 2,$(COMMIT)))
LDFLAGS     := -s -w -X main.version=$(VERSION)
# The CPU profile that guides the compiler. It is not called default.pgo, because a plain `go test` would then compile everything twice.
PGO         := $(CURDIR)/cmd/ha-dispatcher/cpu.pgo
# For code that is compiled only to check it. The linter needs that for the types of all packages, but is itself optimized.
UNOPTIMIZED := '-gcflags=all=-N -l -dwarf=false'
GOLANGCI     = GOFLAGS="$$GOFLAGS $(UNOPTIMIZED)" go run -gcflags=all=-dwarf=false -modfile=tools/go.mod \
  github.com/golangci/golangci-lint/v2/cmd/golangci-lint

PARALLEL    ?= 2
TESTTIMEOUT ?= 10m
N           ?= 20
GOTESTFLAGS ?=
RUN         ?=
SKIP        ?=
EXCEPT      ?=
SLOW        ?=
PKG         ?= ./...
FUZZTIME    ?= 10s
BENCH       ?= .
SEED        ?=
TIME        ?=
BENCHFLAGS  ?=
DIST        ?= dist
ARCHS       ?= amd64 arm64
# The toolchain of releases, as a value of GOTOOLCHAIN. Everything else needs only the version in go.mod.
RELEASE_GO  ?= go1.27.5
# A module of its own, which cannot import internal packages. `go list` checks its go.mod and go.sum without the workspace.
IN_EXAMPLES := cd examples/library && go list -deps -test ./... >/dev/null && export GOWORK='$(CURDIR)/tools/examples.work'

# Go compiles every dependency again for each set of flags. So all targets, and the programs that tests build, use those
# of a release. Tools are started with `go run`, because `go tool` ignores them. GOGC makes the compiler and the linker
# faster; it goes through -toolexec, so that it reaches no other program.
USERFLAGS   := $(shell go env GOFLAGS)
RACE        := $(filter -race,$(USERFLAGS) $(GOTESTFLAGS))
export GOFLAGS     := -trimpath -gcflags=all=-dwarf=false '-toolexec=env GOGC=400' $(if $(RACE),-race,'-pgo=$(PGO)') $(USERFLAGS)
export CGO_ENABLED := $(if $(RACE),1,0)
# By default, a program with the race detector sleeps for a second before it exits.
export GORACE      ?= atexit_sleep_ms=0

.DEFAULT_GOAL := help
.NOTPARALLEL:
.PHONY: help build release vulncheck plugin test test-plugin test-airflow test-real test-portable test-newer test-often simulate planted robustness check fmt vet lint style compatible fuzz bench profile gobench demo generate missing clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# PROGRESS replaces the names of packages and downloads with a few lines, and passes everything else on.
PROGRESS = { n=0; while IFS= read -r line; do case $$line in \
  'go: downloading '*) [ -n "$$said" ] || echo '  downloading modules'; said=1 ;; \
  *[[:space:]]*) printf '%s\n' "$$line" >&2 ;; \
  *) (( ++n % 100 )) || echo "  $$n packages compiled" ;; esac; done; }

build: ## build bin/ha-dispatcher, a static binary, and copy the Spark plug-in to bin/
	@echo 'building bin/ha-dispatcher; the first time, this compiles several hundred packages, which takes minutes'
	@set -o pipefail; go build -v -ldflags '$(LDFLAGS)' -o bin/ha-dispatcher ./cmd/ha-dispatcher 2>&1 | $(PROGRESS)
	cp $(PLUGIN)/ha-dispatcher-spark.jar bin/

release vulncheck: export GOTOOLCHAIN = $(RELEASE_GO)
release: build ## static binaries, Debian and RPM packages and a container image's files, in dist/
	rm -rf dist
	ARCHS='$(ARCHS)' tools/release/build.sh '$(DIST)' '$(VERSION)' '$(LDFLAGS)'

vulncheck: ## fail if a release would have a known vulnerability (needs the network)
	GOFLAGS= go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...

# SPARK_RUNTIME precedes a command that runs Spark 3.5, and gives it a Java and a Python that are old enough.
SPARK_RUNTIME = runtime=$$(internal/test/sparkfixture/runtime.sh); JAVA_HOME="$$runtime" PATH="$${runtime:+$$runtime/bin:}$$PATH"

# The jar is in the repository, so that people without Java have it; a test says when it is out of date.
PLUGIN := backend/sparkplugin
plugin: ## build the Spark plug-in from its sources (needs Maven 3.10 and a JDK 17)
	rm -rf $(PLUGIN)/target
	$(SPARK_RUNTIME) mvn -q -B -f $(PLUGIN) package -Dmaven.test.skip -Dsources=$$(cd $(PLUGIN) && find src/main -type f | LC_ALL=C sort | xargs cat | { sha256sum 2>/dev/null || shasum -a 256; } | cut -d ' ' -f 1)
	cp $(PLUGIN)/target/ha-dispatcher-spark.jar $(PLUGIN)/

test-plugin: ## the plug-in's unit tests (needs Maven 3.10 and a JDK 17); RUN=NodesTest
	$(SPARK_RUNTIME) mvn -q -B -f $(PLUGIN) test $(if $(RUN),-Dtest='$(RUN)')

AIRFLOW_ENV    := $(CURDIR)/.cache/airflow
AIRFLOW_PYTHON := src tests ../../internal/test/e2e/testdata/airflow $(wildcard $(CURDIR)/internal/test/realmesos/source/*_executor.py)
IN_AIRFLOW     := cd tools/airflow && PATH='$(AIRFLOW_ENV)/bin':"$$PATH" AIRFLOW_HOME='$(AIRFLOW_ENV)/home'
.cache/airflow/complete: tools/airflow/pyproject.toml .python-version
	python$(file <.python-version) -m venv --clear '$(AIRFLOW_ENV)'
	$(IN_AIRFLOW) pip install -q --disable-pip-version-check uv==0.14.1
	$(IN_AIRFLOW) uv pip install -q --python '$(AIRFLOW_ENV)/bin/python' --editable '.[test]'
	touch $@

test-airflow: .cache/airflow/complete ## ruff and mypy on typed Python, and the unit tests of the Airflow operator (needs Python)
	$(IN_AIRFLOW) ruff format --config pyproject.toml --no-cache --diff $(AIRFLOW_PYTHON)
	$(IN_AIRFLOW) ruff check --config pyproject.toml --no-cache $(AIRFLOW_PYTHON)
	$(IN_AIRFLOW) mypy --strict --cache-dir '$(AIRFLOW_ENV)/mypy' $(AIRFLOW_PYTHON) ../../internal/test/e2e/testdata/teamjob.py
	$(IN_AIRFLOW) pytest -q -p no:cacheprovider

# Package fixture holds tests that use foreign programs to this pattern.
REAL := Real|OnEachMesos

# `make vet` has all the checks that go test would run. To cache a result, go test would examine each file that a test has opened,
# and the tests of clusters open very many.
PLAIN_GOTEST = go test -vet=off -count=1 -p $(PARALLEL) -timeout $(TESTTIMEOUT) $(GOTESTFLAGS)
GOTEST       = $(PLAIN_GOTEST) -toolexec="'$(CURDIR)/tools/test-toolexec.sh'"

# run_tests runs a command and names the slowest packages at its end.
define run_tests
@log=$$(mktemp) && trap 'rm -f "$$log"' EXIT; $(1) 2>&1 | tee "$$log"; status=$${PIPESTATUS[0]}; \
  echo "slowest packages:"; awk '($$1 == "ok" || $$1 == "FAIL") && $$3 ~ /^[0-9.]+s$$/ { print "  " $$3, $$2 }' "$$log" | \
  sort -rn | head -5; exit $$status
endef

# packages_with lists the packages with a test whose name starts with Test and a pattern, so that the others are not compiled.
packages_with = $$(grep -rlE '^func Test$(1)' --include='*_test.go' . | xargs -n1 dirname | sort -u)

# These packages start first, so that the others compile while their tests wait, and so that none of them runs alone at the end.
FIRST := ./raftstore/internal/clustertest ./shuffle ./internal/test/lint ./raftstore/operator
# With the slow tests, these take longest. If they started late, they would run alone at the end.
LONGEST := ./raftstore/internal/simulation ./raftstore/internal/storage ./internal/test/e2e
# Slow tests run with SLOW=1, or if RUN selects them. They are those that call slow.Require, those
# of the tools for tests, and the examples.
ALL_TESTS  = $(SLOW)$(RUN)
SELECTION  = $(if $(RUN),-run '$(RUN)') $(if $(ALL_TESTS),,-short)
QUICK      = $$(go list ./... | grep -v /internal/test/) ./internal/test/lint/...
PACKAGES   = $(if $(ALL_TESTS),$(LONGEST) $(FIRST) ./...,$(FIRST) $(QUICK))
# The quick tests keep their files in memory, if there is room for 4 GiB and programs may run from there. TESTTMP=DIR picks a place.
TESTTMP   ?= $(shell grep -s ' /dev/shm ' /proc/mounts | grep -qv noexec && df -Pk /dev/shm | awk 'NR > 1 && $$4 > 4194304 { print $$6 }')
# Their logs preallocate 256 KiB instead of 16 MiB. The slow tests run as users do: on a disk, with full files, and with a node's own GOGC.
SMALL_LOGS := -ldflags=-X=github.com/ha-dispatcher/ha-dispatcher/internal/durable.testSegmentSize=262144
QUICK_TEST  = GOGC=400 $(if $(TESTTMP),TMPDIR='$(TESTTMP)') $(GOTEST) $(SMALL_LOGS)
test: PARALLEL = $(shell cpus=$$(getconf _NPROCESSORS_ONLN); echo $$((cpus > 4 ? cpus : 4)))
test: ## the tests that need nothing but Go; SLOW=1 adds the slow ones; PKG=./fsm RUN=TestX GOTESTFLAGS=-race
	$(call run_tests,$(if $(ALL_TESTS),$(GOTEST),$(QUICK_TEST)) $(SELECTION) $(if $(filter ./...,$(PKG)),$(PACKAGES),$(PKG)))
	$(if $(and $(ALL_TESTS),$(filter ./...,$(PKG))),$(IN_EXAMPLES) && $(GOTEST) $(SELECTION) ./...)

# The tests of e2e take longest, so they start first. PKG picks packages, and EXCEPT leaves some out.
REAL_PACKAGES = $(if $(filter ./...,$(PKG)),./internal/test/e2e $(call packages_with,\w*($(REAL))),$(PKG))
test-real: ## tests with a real Mesos, Spark, ZooKeeper, Chromium, network; .ci/run installs them
	$(call run_tests,$(SPARK_RUNTIME) HA_DISPATCHER_REAL=1 \
	  $(GOTEST) -run '$(or $(RUN),$(REAL))' $(if $(SKIP),-skip '$(SKIP)') \
	  $$(printf '%s\n' $(REAL_PACKAGES) | grep -vxF $(addprefix -e ,. $(EXCEPT))))

# The tag selects the files that are otherwise built for macOS. In GOFLAGS, it also reaches the programs that tests build.
test-portable: ## on Linux, test the code that macOS uses instead of Linux's
	GOFLAGS="$$GOFLAGS -tags=portable" $(GOTEST) ./backend/executor ./internal/localmesos ./internal/netutil \
	  ./internal/test/testutil ./raftstore/storetest ./shuffle
	GOFLAGS="$$GOFLAGS -tags=portable" $(GOTEST) -run '^TestDev' ./internal/test/e2e

# A program may select later versions than those in go.mod.
NEWER ?= go.etcd.io/bbolt@v1.5.1
test-newer: TESTTIMEOUT = 30m
test-newer: ## follow the guide's cure for go-metrics, and test with newer dependencies; NEWER='module@version ...' picks others
	GOTEST='$(PLAIN_GOTEST)' tools/newer/run.sh $(NEWER)

test-often: ## N=20 times make test, in random order, while other processes keep the CPUs busy
	@for _ in $$(seq $$(getconf _NPROCESSORS_ONLN)); do \
	  (while :; do :; done) & busy="$$busy $$!"; done; trap 'kill $$busy' EXIT; \
	for i in $$(seq $(N)); do echo "run $$i of $(N)"; \
	  $(MAKE) --no-print-directory test GOTESTFLAGS='-shuffle=on $(GOTESTFLAGS)' || exit 1; done

SIMULATION_library    := ./raftstore/internal/simulation
SIMULATION_dispatcher := ./internal/testcluster/simulation
SIMULATION_upgrades   := $(SIMULATION_library)
SIMULATION_           := $(SIMULATION_library) $(SIMULATION_dispatcher)
simulate: ## the simulations, with new seeds for TIME=10m; SEED=1 repeats the faults of one; OF=library, dispatcher or upgrades picks one
	$(if $(SIMULATION_$(OF)),,$(error OF must be library, dispatcher or upgrades))
	SEED=$(SEED) TIME=$(or $(TIME),$(if $(SEED),,10m)) go test -vet=off -run '^Test$(if $(filter upgrades,$(OF)),Upgrades,Simulation)$$' -count=1 -timeout 0 -v -failfast \
	  $(GOTESTFLAGS) -p 2 $(SIMULATION_$(OF))

planted: ## fail unless the simulations and Porcupine find each planted bug; RUN=stale narrows
	HA_DISPATCHER_REAL=1 HA_DISPATCHER_REQUIRE=netns go run ./internal/test/sim/planted -run '$(RUN)' $(if $(TIME),-time $(TIME))

robustness: ## random faults among real processes; SEED=1 replays a run, TIME=1h runs more
	HA_DISPATCHER_REAL=1 HA_DISPATCHER_REQUIRE=netns,strace SEED=$(SEED) TIME=$(TIME) \
	  go test -run '^TestRealRobustness$$' -count=1 -timeout 0 -v $(GOTESTFLAGS) ./internal/test/e2e

check: fmt vet lint compatible ## gofmt, go vet, linter, compatibility with the last release

fmt: ## fail if a file is not formatted
	@unformatted=$$(gofmt -l .); [ -z "$$unformatted" ] || \
	  { echo "not formatted, run gofmt -w on:"; echo "$$unformatted"; exit 1; }

VET_MACOS := GOOS=darwin GOARCH=arm64 go vet -pgo=off $(UNOPTIMIZED) ./...
vet: ## go vet, also for macOS
	go vet ./...
	$(VET_MACOS)
	$(IN_EXAMPLES) && go vet ./... && $(VET_MACOS)

lint: style ## make style, and golangci-lint, pinned in tools/go.mod (built the first time: some minutes)
	$(GOLANGCI) run ./...

# The commit marks the code that is older than the latest rule. It does not change with a release.
style: ## fail if a new line is too long, or does too much at once
	go run ./internal/test/lint/style f0d0a8a

# The tests that keep the reference pages equal to the code run too, because those pages are compared with the release's.
COMPATIBLE := (Real)?Compatible|\w*(Reference|Document)\w*IsUpToDate
compatible: TESTTIMEOUT = 30m
compatible: ## fail if what the last release's manual and examples show no longer works, unless that break is accepted
	HA_DISPATCHER_REAL=1 HA_DISPATCHER_REQUIRE=release $(GOTEST) -run '^Test($(COMPATIBLE))' $(call packages_with,($(COMPATIBLE)))

fuzz: ## every fuzz test for FUZZTIME (10s)
	@grep -rlE '^func Fuzz' --include='*_test.go' . | while read -r file; do \
	  for f in $$(sed -nE 's/^func (Fuzz[A-Za-z0-9_]*).*/\1/p' "$$file"); do \
	    echo "$$file: $$f"; \
	    go test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) -parallel $(PARALLEL) "$$(dirname "$$file")" || exit 1; \
	  done; \
	done

# Go's cache cannot tell that test-toolexec.sh has turned inlining off. With a flag of their own, benchmarks are compiled anew.
OPTIMIZED := -gcflags='./...=-dwarf=false -l=0'

TABLES := Requests Failover Idle Scale LargeCluster Rounds Executors Tasks Upload Shuffle TLSShuffle Framework \
  Library LibrarySnapshots LibraryCommands LibraryCallers LibraryLatency LibraryOverload LibraryAPI
bench: ## measure beside etcd, Spark and others, and write docs/performance.md; RUN=Requests narrows
	@grep -qE '^($(RUN))' <(printf '%s\n' $(TABLES)) || { echo 'RUN must be one of: $(TABLES)' >&2; exit 2; }
	HA_DISPATCHER_REAL=1 go test $(OPTIMIZED) -run 'TestReal($(RUN))' -count=1 -timeout 0 -v ./internal/test/bench \
	  -args -turns 5 -time 2s -load-turns 15 -load-time 1s -drivers 120000 -agents 10000 -records 1000000 -upload 500 -batch-tasks 20000 -node-flags '' -write $(CURDIR)/docs/performance.md,$(CURDIR)/internal/test/bench/README.md $(BENCHFLAGS)

profile: ## record a new CPU profile for profile-guided builds
	HA_DISPATCHER_REAL=1 GOFLAGS="$$GOFLAGS -pgo=off" go test -run TestRealProfile -count=1 ./internal/test/bench -args -time 10s -profile '$(PGO)'

gobench: ## Go benchmarks; BENCH=regexp PKG=./fsm narrow
	go test $(OPTIMIZED) -run '^$$' -bench '$(BENCH)' -benchmem -p 1 -timeout 60m $(PKG)

# Through a variable, so that `make -n` does not run the line.
QUIET_MAKE = $(MAKE) --no-print-directory
# Spark is downloaded while the programs compile. If that is impossible, sparkfixture says why, and the demo does without Spark.
demo: ## three nodes, a Mesos, drivers, and the leader killed while they run
	@echo 'preparing the demo; with a JDK 17 and pip, the first run downloads Spark (310 MB) while it compiles'
	@go build -o .cache/sparkfixture ./internal/test/sparkfixture/cmd/sparkfixture
	@.cache/sparkfixture >/dev/null & download=$$!; trap 'kill $$download 2>/dev/null' EXIT; \
	  $(QUIET_MAKE) build && go build -o .cache/demo ./internal/test/demo || exit; \
	  wait $$download || flags=-no-spark; trap - EXIT; .cache/demo $$flags

# The protobuf packages come first, because the other generators compile code that uses them.
generate: ## regenerate protobuf code (needs protoc and protoc-gen-go), openapi.json and the generated pages of the manual
	go generate ./internal/fsmpb ./internal/specpb
	go generate ./...

missing: ## list the packages without a test
	@go list -f '{{if not (or .TestGoFiles .XTestGoFiles)}}{{.ImportPath}}{{end}}' ./...

clean: ## remove what was built
	rm -rf bin dist .cache $(PLUGIN)/target
