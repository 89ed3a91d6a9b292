# `make` lists the targets. Each target installs what it needs.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
COMMIT  ?= $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
LDFLAGS := -s -w -X main.version=$(VERSION) -X main.commit=$(COMMIT)
export CGO_ENABLED := 0
# The build, the linter and the tests share compiled packages only if they use the same flags.
# No binary keeps its DWARF debug information, and the compiler is a seventh faster without it.
export GOFLAGS += -trimpath -gcflags=all=-dwarf=false

# The libmesos.so that tests use. It is built outside the checkout because the checkout may be
# under /tmp, and tasks cannot see the host's /tmp.
LIBMESOS := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/mezzo/test/libmesos.so

# npm writes this file when it has installed the libraries and tools of the web page.
UI_MODULES := ui/node_modules/.package-lock.json

# Packages whose tests need a VM with cgroup v2; the rest runs natively.
E2E := ./test/e2e/...

.PHONY: help check build ui lint-ui libmesos dist install-test demo frameworks test test-long unit lint race e2e shop faults leaks bench gen vm fuzz sim clean distclean deps

help: ## list the targets
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | sort | awk -F':.*## ' '{printf "  make %-12s %s\n", $$1, $$2}'

build: ## build bin/mezzo, with its other names (mesos-master, mesos-agent, …)
	@mkdir -p bin
	go build -trimpath -ldflags '$(LDFLAGS)' -o bin/mezzo ./cmd/mezzo
	@for n in mesos-master mesos-agent mesos-slave mesos-local; do ln -sf mezzo bin/$$n; done

ui: $(UI_MODULES) ## build the web page into ui/dist, after a change in ui/; needs Node.js 20.19 or newer
	ui/build.sh

$(UI_MODULES): ui/package-lock.json
	@test/deps.sh ui
	cd ui && npm ci --ignore-scripts --no-audit --no-fund
	@touch $@

libmesos: ## build the library for frameworks on the JVM: bin/libmesos-amd64.so and -arm64.so, for any Linux since 2014
	@test/deps.sh libmesos
	client/libmesos/build.sh bin/libmesos-amd64.so amd64
	client/libmesos/build.sh bin/libmesos-arm64.so arm64

ARCHS ?= amd64 arm64
dist: build ## build a release into dist/: binaries, .deb, .rpm, libmesos, SBOM and checksums, for ARCHS (amd64 arm64)
	@test/deps.sh libmesos
	LDFLAGS='$(LDFLAGS)' packaging/dist.sh $(ARCHS)

install-test: ## follow docs/install.md on three fresh VMs; DEB=FILE uses a ready package, STEPS=a,b continues on VMs that KEEP=1 kept
	$(if $(DEB),,$(MAKE) dist ARCHS=amd64)
	test/e2e/vm/host-deps.sh
	$(if $(STEPS),,go run ./test/e2e/vm up -fresh -n 3 -cpus 1 -memory 1536)
	rc=0; MEZZO_E2E_REQUIRED=1 go test ./test/install -v -count=1 -timeout 0 -run 'TestInstall//$(FAULT)' \
		-deb $(or $(abspath $(DEB)),$$PWD/dist/*_amd64.deb) -steps '$(STEPS)' || rc=$$?; \
	$(if $(KEEP)$(STEPS),,go run ./test/e2e/vm down;) exit $$rc

demo: build ## start a cluster, show the limits of three tasks, and deploy a Compose file; STAY=1 keeps the cluster running
	@test/deps.sh native
	go run ./test/demo $(if $(STAY),-stay)

frameworks: build ## run Spark, MPI, Java and more on one shared cluster, and compare it with a cluster for each; FLAGS=-h lists options
	@test/deps.sh native libmesos
	client/libmesos/build.sh bin/libmesos.so
	go run ./test/frameworks $(FLAGS)

check: lint ## run before each commit: lint, and all tests that need no root, daemon or VM
	go test -vet=off -short $$(go list ./... | grep -v '^mezzo/test/e2e')

test: deps modules $(UI_MODULES) build ## run lint, all tests but the long ones, the tests in the VM, and the race detector
	@$(MAKE) --no-print-directory -j2 test-foreground test-background

# The tests often wait for daemons. Work without deadlines uses the idle CPUs meanwhile, at the lowest priority.
.PHONY: test-foreground test-background race-packages vm-image modules
# The VM leaves the most CPU idle. So e2e comes before race, whose packages the background may still be compiling.
test-foreground:
	@$(MAKE) unit
	@$(MAKE) e2e
	@$(MAKE) race
# At the lowest priority, a step can time out. So failed builds are ignored here, and a failed lint runs again.
test-background:
	@for target in vm-image race-packages; do nice -n 19 $(MAKE) $$target >bin/$$target.log 2>&1 || true; done
	@nice -n 19 $(MAKE) lint >bin/lint.log 2>&1 || $(MAKE) lint
	@echo "ok   lint"
race-packages:
	CGO_ENABLED=1 go list $(RACE) -export -test -deps $(CONCURRENT) >/dev/null
vm-image:
	go run ./test/e2e/vm build
# Downloads can time out at the lowest priority, so `make test` runs them first.
modules:
	go list -test -deps ./... >/dev/null
	test -x $(GOLANGCI) || go install -n $(GOLANGCI_PACKAGE) >/dev/null 2>&1 || true # the real installation reports errors

# go test runs no vet, because lint does.
GOTEST := MEZZO_BIN=$(CURDIR)/bin/mezzo MEZZO_LIBMESOS=$(LIBMESOS) go test -json -vet=off -timeout 60m
REPORT := go run ./test/report -skips test/skips.txt

# The slowest packages start first, so that none of them runs alone at the end.
SLOWEST := ./test/failover ./test/robust ./test/browser
unit: build ## run the tests that need no VM; fails if a test is skipped unexpectedly
	client/libmesos/build.sh $(LIBMESOS)
	MEZZO_TEST_REQUIRED=1 $(GOTEST) $(SLOWEST) $$(go list ./... | grep -v '^mezzo/test/e2e') | $(REPORT)

e2e: build ## run the end-to-end tests in a VM, or on the machines of MEZZO_E2E_CLUSTER or Vagrant; RUN=PATTERN selects some
	@if [ -z "$${MEZZO_E2E_CLUSTER:-}" ] && ! ls .e2e/vagrant/*.json >/dev/null 2>&1; then test/e2e/vm/host-deps.sh && go run ./test/e2e/vm up; fi
	@test/deps.sh native
	client/libmesos/build.sh $(LIBMESOS)
	rc=0; MEZZO_E2E_REQUIRED=1 $(GOTEST) -count=1 -run '$(RUN)' $(E2E) | $(REPORT) || rc=$$?; \
	$(if $(KEEP),,if [ -z "$${MEZZO_E2E_CLUSTER:-}" ]; then go run ./test/e2e/vm down; fi;) exit $$rc

# The names of the tests that begin with testenv.Long, as a pattern. The argument selects their files.
long = $(shell git grep -hB1 'testenv\.Long(t)' -- $(1) | sed -n 's/^func \(Test[A-Za-z0-9]*\).*/^\1\\b/p' | paste -sd'|')
NATIVE_TESTS := '*_test.go' ':!test/e2e'

test-long: export MEZZO_TEST_LONG := 1
test-long: deps build ## run what `make test` leaves out: Spark, 200 containers at once, containerd 2.x, restores, joins, and the slow tests in the VM
	client/libmesos/build.sh $(LIBMESOS)
	containerd2=$$(test/containerd2.sh); export MEZZO_TEST_REQUIRED=1; \
	( set +e; $(GOTEST) -run '$(call long,$(NATIVE_TESTS))' $$(git grep -l 'testenv\.Long(t)' -- $(NATIVE_TESTS) | sed 's|^|./|; s|/[^/]*$$||' | sort -u); \
	  MEZZO_TEST_CONTAINERD=$$containerd2 $(GOTEST) ./containerizer/... ./images/... ) | $(REPORT)
	$(MAKE) e2e RUN='$(call long,test/e2e)'

shop: build ## run nginx, an app, redis and PostgreSQL from a Compose file through updates, a drain and a lost leader
	@test/deps.sh native
	MEZZO_TEST_REQUIRED=1 MEZZO_BIN=$(CURDIR)/bin/mezzo go test ./test/services -v -count=1 -timeout 0 -run TestShop -shop

faults: build ## inject all faults into clusters of network namespaces, and SEEDS (3) random mixes from seed FIRST (1); FAULT=NAME selects some
	@test/deps.sh native
	rc=0; MEZZO_TEST_REQUIRED=1 MEZZO_BIN=$(CURDIR)/bin/mezzo go test ./test/faults -v -count=1 -timeout 0 $(if $(FAULT),-run 'TestFaults/($(FAULT))') \
		-all -seeds $(or $(SEEDS),3) -first $(or $(FIRST),1) | tee bin/faults.log || rc=$$?; \
	echo; sed -n 's/.* RECOVERY //p' bin/faults.log | sort; exit $$rc

leaks: build ## start STARTS (500) tasks in the cluster network while their agent is killed at random, and look for leftovers
	@test/deps.sh native
	MEZZO_TEST_REQUIRED=1 MEZZO_BIN=$(CURDIR)/bin/mezzo go test ./test/network -v -count=1 -timeout 0 -run TestNoLeaks \
		-starts $(or $(STARTS),500) -kill-seed $(or $(FIRST),1)

.PHONY: soak upgrade
soak: build ## run mixed load with random faults for DURATION (1h), and check that memory, descriptors and disk stay flat; RATE (40), SEED (1)
	@test/deps.sh native
	cp --remove-destination bin/mezzo bin/mezzo-soak
	MEZZO_TEST_REQUIRED=1 MEZZO_BIN=$(CURDIR)/bin/mezzo-soak go test ./test/soak -v -count=1 -timeout 0 -run TestSoak \
		-duration $(or $(DURATION),1h) -rate $(or $(RATE),40) -seed $(or $(SEED),1) -samples $(CURDIR)/bin/soak.tsv | tee bin/soak.log

upgrade: build ## upgrade a busy cluster from the latest release (from itself while there is none), one machine at a time, and roll it back
	@test/deps.sh native
	release=$$(test/last-release.sh) && \
	MEZZO_TEST_REQUIRED=1 MEZZO_BIN=$(CURDIR)/bin/mezzo go test ./test/faults -v -count=1 -timeout 0 -run TestLastRelease -release "$$release"

vm: ## build the VM for end-to-end tests, and start one
	test/e2e/vm/host-deps.sh
	go run ./test/e2e/vm up

GOLANGCI_VERSION := v2.15.0
GOLANGCI_PACKAGE := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)
GOLANGCI := $(shell go env GOPATH)/bin/golangci-lint-$(GOLANGCI_VERSION)
lint: lint-ui $(GOLANGCI) ## run gofmt, this project's own checks, lint-ui, and golangci-lint (which includes go vet)
	@out=$$(gofmt -l $$(git ls-files '*.go' | grep -v '\.pb\.go$$')); if [ -n "$$out" ]; then echo "gofmt would change:"; echo "$$out"; exit 1; fi
	go test -vet=off ./internal/lint
	$(GOLANGCI) run

lint-ui: $(UI_MODULES) ## check the types, the format and the lint rules of the web page
	cd ui && npm run --silent lint

# golangci-lint is built from source, which takes two minutes the first time. The file name
# includes the version so that it does not conflict with another installed version.
$(GOLANGCI):
	d=$$(mktemp -d); GOBIN=$$d go install $(GOLANGCI_PACKAGE); \
	mkdir -p $(@D); mv $$d/golangci-lint $@; rmdir $$d

# The packages that `make race` tests: those that start goroutines or use locks. cli and cmd are
# excluded because the concurrent code that they rely on is in these packages.
CONCURRENT = $$(git grep -lE '^[[:space:]]*go [a-zA-Z]|\.Go\(|sync\.(RW)?Mutex' -- '*.go' ':!*_test.go' ':!*.pb.go' ':!test' ':!docs' ':!cli' ':!cmd' ':(exclude,glob)client/libmesos/*.go' | \
	xargs -n1 dirname | sort -u | sed 's|^|./|')
# The race detector needs its own build of all packages. That build is faster without inlining (-l).
RACE := -race -gcflags='all=-dwarf=false -l'
# Without atexit_sleep_ms=0, each process sleeps for a second before it exits, and the fetcher's tests start many.
race: ## run the short tests of packages with goroutines or locks under the race detector (needs gcc)
	GORACE=atexit_sleep_ms=0 CGO_ENABLED=1 go test $(RACE) -vet=off -short -timeout 20m $(CONCURRENT)

BENCH ?=
bench: build ## run benchmarks; BENCH=allocator, parts, replog, launch, api, scale, services, sharing, security, agent, network or page selects one; MARKDOWN=1 prints tables for docs/performance.md
	@test/bench.sh $(BENCH)

FUZZTIME ?= 20s
sim: ## simulate SEEDS (10000) random histories of the replicated log, starting with seed FIRST (1)
	go test ./replog/paxos -run TestSim -timeout 0 -seeds $(or $(SEEDS),10000) -first $(or $(FIRST),1)

fuzz: ## run each fuzz test for FUZZTIME (20s)
	@test/fuzz.sh $(FUZZTIME)

gen: ## generate Go code from the .proto files
	@test/deps.sh gen
	api/gen.sh

deps: ## install the Debian packages that tests need
	@test/deps.sh native
	@test/e2e/vm/host-deps.sh

clean: ## remove what was built here
	rm -rf bin dist

distclean: clean ## clean, and remove the VM and its cache
	-go run ./test/e2e/vm down
	rm -rf .e2e $${XDG_CACHE_HOME:-$$HOME/.cache}/mezzo
