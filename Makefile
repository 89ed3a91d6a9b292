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
# It saves another tenth by collecting no garbage below 1 GiB. -toolexec keeps that setting from the tests.
export GOFLAGS += -trimpath -gcflags=all=-dwarf=false '-toolexec=env GOGC=off GOMEMLIMIT=1GiB'

# The libmesos.so that tests use. It is built outside the checkout because the checkout may be
# under /tmp, and tasks cannot see the host's /tmp.
LIBMESOS := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/mezzo/test/libmesos.so

# npm writes this file when it has installed the libraries and tools of the web page.
UI_MODULES := ui/node_modules/.package-lock.json

# Packages whose tests need a VM with cgroup v2; the rest runs natively.
E2E := ./test/e2e/...

.PHONY: help check build ui lint-ui libmesos dist install-test demo frameworks test test-all test-long flakes unit lint race e2e shop faults leaks bench gen vm fuzz sim clean distclean deps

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
MACOS ?= $(ARCHS)
dist: build ## build a release into dist/: packages for Linux on ARCHS (amd64 arm64), commands for MACOS (the same), the Python wheel, SBOMs and checksums
	@test/deps.sh libmesos
	LDFLAGS='$(LDFLAGS)' MACOS='$(MACOS)' packaging/dist.sh $(ARCHS)

.PHONY: release-check
release-check: ## run all checks of a release on this commit, for many hours; it continues where it stopped, and PARTS="a b" selects some
	@test/release-check.sh $(PARTS)

install-test: ## follow docs/operation/install.md on three fresh VMs; DEB=FILE uses a ready package, STEPS=a,b continues on VMs that KEEP=1 kept
	$(if $(DEB),,$(MAKE) dist ARCHS=amd64 MACOS=)
	test/e2e/vm/host-deps.sh
	$(if $(STEPS),,go run ./test/e2e/vm up -fresh -n 3 -cpus 1 -memory 1536)
	rc=0; MEZZO_E2E_REQUIRED=1 go test ./test/install -v -count=1 -timeout 0 -run 'TestInstall//$(FAULT)' \
		-deb $(or $(abspath $(DEB)),$$PWD/dist/*_amd64.deb) -steps '$(STEPS)' || rc=$$?; \
	$(if $(KEEP)$(STEPS),,go run ./test/e2e/vm down;) exit $$rc

demo: build ## start a cluster, show the limits of three tasks, and deploy a Compose file; STAY=1 keeps the cluster running
	@test/deps.sh demo
	go run ./test/demo $(if $(STAY),-stay)

frameworks: build ## run Spark, MPI, Java and more on one shared cluster, and compare it with a cluster for each; FLAGS=-h lists options
	@test/deps.sh native libmesos
	client/libmesos/build.sh bin/libmesos.so
	go run ./test/frameworks $(FLAGS)

check: lint ## run before each commit: lint, and all tests that need no root, daemon or VM
	go test -vet=off -short $$(go list ./... | grep -v '^mezzo/test/e2e')

# CONTRIBUTING.md describes the tiers of tests. Each phase below is a target "phase-NAME", and `timed` lists their times.
# The tests mostly wait for daemons, so the phases overlap. Those without deadlines get a lower priority.
timed = rc=0; $(MAKE) --no-print-directory -k -j8 $(1) || rc=$$?; $(VM_DOWN); echo; sort -k4,4 bin/phases.txt; \
	echo "make $@: $$((SECONDS / 60)) min $$((SECONDS % 60)) s"; exit $$rc
PHASE = @test/phase.sh $(@:phase-%=%) $(SHELL) $(.SHELLFLAGS)

# go test runs no vet, because lint does.
TESTENV := MEZZO_BIN=$(CURDIR)/bin/mezzo MEZZO_TEST_REQUIRED=1 MEZZO_E2E_REQUIRED=1
# Agents read this variable too, and don't start if its file is missing. So only targets that build the file set it.
phase-rest unit e2e flakes test-long: export MEZZO_LIBMESOS := $(LIBMESOS)
GOTEST := $(TESTENV) go test -json -vet=off -timeout $(or $(TIMEOUT),60m)
REPORT := go run ./test/runner report
# The packages that match the patterns and have tests.
tested = $$(go list -f "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}" $(1))

# The end-to-end tests use the machines of MEZZO_E2E_CLUSTER or Vagrant if there are any, and otherwise a VM of their own.
OWN_VM = $(if $(MEZZO_E2E_CLUSTER)$(wildcard .e2e/vagrant/*.json),,yes)
VM_UP = $(if $(OWN_VM),test/e2e/vm/host-deps.sh && go run ./test/e2e/vm up $(if $(NODES),-n $(NODES)),true)
VM_DOWN = $(if $(KEEP)$(MEZZO_E2E_CLUSTER),true,go run ./test/e2e/vm down)

test: ## run the unit tests, and one end-to-end story for each capability, also in a VM
	@rm -f bin/phases.txt bin/rest-*.txt
	@$(call timed,phase-unit phase-stories phase-vm-stories)

phase-packages:
	$(PHASE) 'test/deps.sh stories; $(if $(OWN_VM),test/e2e/vm/host-deps.sh)'
phase-modules:
	$(PHASE) 'go list -test -deps ./... >/dev/null'
phase-build: phase-modules
	$(PHASE) '$(MAKE) --no-print-directory build; go build -o /dev/null ./test/runner'
phase-vm-image: phase-packages
	$(PHASE) '$(if $(OWN_VM),test/e2e/vm/build-image.sh,true)'
phase-unit: phase-build phase-packages
	$(PHASE) 'MEZZO_TEST_QUICK=1 $(TESTENV) nice -n 5 go test -json -vet=off -timeout 60m $$(echo "$(call tested,./...)" | grep -v ^mezzo/test/) | \
		$(REPORT) -rest bin/rest-unit.txt'
phase-stories: phase-build phase-packages
	$(PHASE) 'MEZZO_TEST_QUICK=1 $(GOTEST) $$(echo "$(call tested,./test/...)" | grep -v ^mezzo/test/e2e) | $(REPORT) -rest bin/rest-stories.txt'
phase-vm-stories: phase-build phase-vm-image
	$(PHASE) '$(VM_UP); MEZZO_TEST_QUICK=1 $(GOTEST) -count=1 $(E2E) | $(REPORT) -rest bin/rest-vm.txt'

test-all: test ## run `make test`, then all other tests but the long ones, lint, and the race detector
	@$(call timed,phase-rest phase-vm-rest phase-race phase-lint)

phase-all-packages:
	$(PHASE) '$(MAKE) --no-print-directory deps $(UI_MODULES)'
# A download can time out at a low priority, so this phase fetches the linter's modules. The installation reports errors.
phase-lint-modules:
	$(PHASE) 'test -x $(GOLANGCI) || go install -n $(GOLANGCI_PACKAGE) >/dev/null 2>&1 || true'
phase-libmesos: phase-all-packages
	$(PHASE) 'client/libmesos/build.sh $(LIBMESOS)'
phase-rest: phase-libmesos
	$(PHASE) '$(TESTENV) go run ./test/runner rest bin/rest-stories.txt bin/rest-unit.txt'
phase-vm-rest: phase-all-packages
	$(PHASE) '$(VM_UP); $(TESTENV) go run ./test/runner rest bin/rest-vm.txt'
phase-race-build: phase-all-packages
	$(PHASE) 'nice -n 10 $(MAKE) --no-print-directory race-packages'
# The race detector takes the place of the VM.
phase-race: phase-race-build phase-vm-rest
	$(PHASE) '$(MAKE) --no-print-directory race'
phase-lint: phase-race-build phase-lint-modules
	$(PHASE) 'nice -n 10 $(MAKE) --no-print-directory lint-ui lint-go'

unit: build ## run the tests that need no VM, except the long ones
	@test/deps.sh native
	client/libmesos/build.sh $(LIBMESOS)
	$(GOTEST) $$(go list ./... | grep -v '^mezzo/test/e2e') | $(REPORT)

e2e: build ## run the end-to-end tests in a VM, or on the machines of MEZZO_E2E_CLUSTER or Vagrant; RUN=PATTERN selects some
	@$(VM_UP)
	@test/deps.sh native
	client/libmesos/build.sh $(LIBMESOS)
	rc=0; $(GOTEST) -count=1 -run '$(RUN)' $(E2E) | $(REPORT) || rc=$$?; $(VM_DOWN); exit $$rc

.PHONY: vagrant-test
vagrant-test: build ## run all end-to-end tests, also the long ones, on NODES (3) machines from the Vagrantfile; RUN=PATTERN selects some
	@test/e2e/vm/host-deps.sh
	@test/deps.sh vagrant
	MEZZO_NODES=$(or $(NODES),3) MEZZO_TEST_LONG=1 test/e2e/vagrant/run.sh $(MAKE) e2e TIMEOUT=6h

# The packages with tests that need root, a daemon or a VM.
WITH_DAEMONS = $(shell git grep -lE 'testenv\.(NotShort|Need|Story)|native\.[A-Z]|netns\.Run|daemontest\.|[ .]Require.t\b' -- '*_test.go' | \
	xargs -n1 dirname | sort -u | sed 's|^|./|')
FLAKY = $(shell go list -f '{{.ImportPath}}' $(or $(PKG),$(WITH_DAEMONS)) | sed 's|^mezzo|.|')
flakes: build ## repeat the tests with daemons in random order under load, and list each failure; ROUNDS (3), PKG, RUN, SEED, LOAD
	@test/deps.sh native
	client/libmesos/build.sh $(LIBMESOS)
	$(if $(filter ./test/e2e%,$(FLAKY)),$(VM_UP))
	@rc=0; $(TESTENV) go run ./test/runner flakes -run '$(value RUN)' $(if $(ROUNDS),-rounds $(ROUNDS)) $(if $(SEED),-seed $(SEED)) \
		$(if $(LOAD),-load $(LOAD)) $(FLAKY) || rc=$$?; $(if $(filter ./test/e2e%,$(FLAKY)),$(VM_DOWN);) exit $$rc

# The names of the tests that begin with testenv.Long, as a pattern. The argument selects their files.
long = $(shell git grep -hB1 'testenv\.Long(t)' -- $(1) | sed -n 's/^func \(Test[A-Za-z0-9]*\).*/^\1\\b/p' | paste -sd'|')
NATIVE_TESTS := '*_test.go' ':!test/e2e'

test-long: export MEZZO_TEST_LONG := 1
test-long: deps build ## run what `make test-all` leaves out: Spark, 200 containers at once, containerd 2.x, restores, joins, and the slow tests in the VM
	@test/deps.sh long
	client/libmesos/build.sh $(LIBMESOS)
	containerd2=$$(test/containerd2.sh); \
	( set +e; $(GOTEST) -timeout 3h -run '$(call long,$(NATIVE_TESTS))' $$(git grep -l 'testenv\.Long(t)' -- $(NATIVE_TESTS) | sed 's|^|./|; s|/[^/]*$$||' | sort -u); \
	  MEZZO_TEST_CONTAINERD=$$containerd2 $(GOTEST) ./containerizer/... ./images/... ) | $(REPORT)
	$(MAKE) e2e NODES=2 TIMEOUT=3h RUN='$(call long,test/e2e)'

.PHONY: conformance
conformance: build ## run the same Compose files under real Docker Compose and mezzo, and compare what they see; VM=no leaves out the limits
	@test/deps.sh stories
	docker=$$(test/conformance/docker.sh); \
	$(TESTENV) go test ./test/conformance -vet=off -count=1 -timeout 0 -run TestDocker -docker "$$docker"
	@git --no-pager diff --stat -- 'test/conformance/testdata/*/docker.txt'
	$(TESTENV) go test ./test/conformance -vet=off -count=1 -timeout 0 -run TestMezzo
	$(if $(filter no,$(VM)),,MEZZO_TEST_LONG=1 $(MAKE) e2e RUN=TestLimitsAsInDocker)

shop: build ## run nginx, an app, redis and PostgreSQL from a Compose file through updates, a drain and a lost leader
	@test/deps.sh native
	MEZZO_TEST_REQUIRED=1 MEZZO_BIN=$(CURDIR)/bin/mezzo go test ./test/services -v -count=1 -timeout 0 -run TestShop -shop

faults: build ## inject all faults into clusters of network namespaces, and SEEDS (3) random mixes from seed FIRST (1); FAULT=NAME selects some
	@test/deps.sh native
	rc=0; MEZZO_TEST_REQUIRED=1 MEZZO_BIN=$(CURDIR)/bin/mezzo go test ./test/faults -v -count=1 -timeout 0 $(if $(FAULT),-run '^(TestFaults|TestApplication)$$/($(FAULT))') \
		-all -seeds $(or $(SEEDS),3) -first $(or $(FIRST),1) | tee bin/faults.log || rc=$$?; \
	echo; sed -n 's/.* RECOVERY //p' bin/faults.log | sort; echo; sed -n 's/.* USERS //p' bin/faults.log | sort; exit $$rc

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

upgrade: build ## upgrade a busy cluster from the latest release, one machine at a time, and roll it back
	@test/deps.sh native
	release=$$(test/last-release.sh) && \
	MEZZO_TEST_REQUIRED=1 MEZZO_BIN=$(CURDIR)/bin/mezzo go test ./test/faults -v -count=1 -timeout 0 -run TestLastRelease -release "$$release"

vm: ## build the VM for end-to-end tests, and start one
	test/e2e/vm/host-deps.sh
	go run ./test/e2e/vm up

GOLANGCI_VERSION := v2.15.0
GOLANGCI_PACKAGE := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)
GOLANGCI := $(shell go env GOPATH)/bin/golangci-lint-$(GOLANGCI_VERSION)
lint: lint-ui lint-go ## run gofmt, this project's own checks, lint-ui, and golangci-lint (which includes go vet)
	go test -vet=off ./internal/lint

.PHONY: lint-go race-packages
lint-go: $(GOLANGCI)
	@out=$$(gofmt -l $$(git ls-files '*.go' | grep -v '\.pb\.go$$')); if [ -n "$$out" ]; then echo "gofmt would change:"; echo "$$out"; exit 1; fi
	$(GOLANGCI) run
# This benchmark is a module of its own, so a change of the main go.mod can break it unnoticed.
	go vet -C test/bench/replog .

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
# The tests of agent/volume/snapshot are about 15 times slower under the race detector, so only three of them run, which take, fetch and prune.
race: ## run the short tests of packages with goroutines or locks under the race detector (needs gcc)
	GORACE=atexit_sleep_ms=0 CGO_ENABLED=1 go test $(RACE) -vet=off -short -timeout 20m $$(echo $(CONCURRENT) | tr ' ' '\n' | grep -v ^./agent/volume/snapshot)
	CGO_ENABLED=1 go test $(RACE) -vet=off -run '^Test(ReadBack|PruneFreesRoom|PruneDuringFetch)$$' ./agent/volume/snapshot
race-packages:
	CGO_ENABLED=1 go list $(RACE) -export -test -deps $(CONCURRENT) >/dev/null

BENCH ?=
bench: build ## run benchmarks; BENCH=allocator, parts, replog, launch, run, api, scale, services, queue, sharing, security, agent, network, isolation, peers, volumes or page selects one; MARKDOWN=1 prints tables for docs/reference/performance.md
	@test/bench.sh $(BENCH)

FUZZTIME ?= 20s
sim: ## simulate 10,000 histories of the replicated log, and FAULTS (1000000) faults of whole clusters; or SEEDS of each, from seed FIRST (1)
	go test ./replog/paxos -run TestSim -timeout 0 -seeds $(or $(SEEDS),10000) -first $(or $(FIRST),1)
	go test ./test/sim -v -count=1 -run TestRandomStories -timeout 0 $(if $(SEEDS),-seeds $(SEEDS),-faults $(or $(FAULTS),1000000)) -first $(or $(FIRST),1)

.PHONY: mutate
mutate: ## list the small changes of PKG that no test notices; TESTS, RUN, SKIP, FILES, OPS, N, SEED, RETRY, OUT, JOBS
	@go build -o bin/mutate ./test/mutate
	@bin/mutate -pkg '$(PKG)' -tests '$(TESTS)' -run '$(value RUN)' -skip '$(value SKIP)' -files '$(FILES)' -ops '$(OPS)' -retry '$(RETRY)' \
		-out '$(or $(OUT),bin/mutants$(if $(RETRY),-retry).tsv)' $(if $(N),-n $(N)) $(if $(SEED),-seed $(SEED)) $(if $(JOBS),-jobs $(JOBS))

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
