# The tiers of tests, from `make check` to `make test-long`. README.md describes them, and runner/sets.go selects their packages.
.PHONY: check unit e2e flakes test-long test-oldest vm race race-packages deps

# The libmesos.so that tests use. It is built outside the checkout because the checkout may be
# under /tmp, and tasks cannot see the host's /tmp.
LIBMESOS := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/mezzo/test/libmesos.so

check: lint ## run before each commit: lint, and all tests that need no root, daemon or VM
	go test -vet=off -short $$($(RUNNER) list native)

# Each phase below is a target "phase-NAME", and `timed` lists their times.
# Phases overlap while they leave CPU time to each other. Those without deadlines get a lower priority.
timed = rc=0; $(MAKE) --no-print-directory -k -j8 $(1) || rc=$$?; $(VM_DOWN); echo; sort -k4,4 bin/phases.txt; \
	echo "make $@: $$((SECONDS / 60)) min $$((SECONDS % 60)) s; all phases used $$(awk '{n += $$7} END {print n}' bin/phases.txt) s of CPU"; exit $$rc
PHASE = @test/phase.sh $(@:phase-%=%) $(SHELL) $(.SHELLFLAGS)

# A commit that passes once must pass again, so properties get the same inputs in each run. `make properties` tries new ones.
phase-%: export RAPID_SEED ?= 1

# The tests run a current containerd and runc instead of the machine's own. VERSIONS=oldest selects the oldest that mezzo supports.
# If the script fails, PATH is empty, and so the tests fail too.
export VERSIONS ?= current
RUNTIME_PATH := PATH="$$(dir=$$(test/runtime.sh $(VERSIONS)) && echo "$$dir:$$PATH")"

# go test runs no vet, because lint does.
TESTENV := $(RUNTIME_PATH) MEZZO_BIN="$(CURDIR)/bin/mezzo" MEZZO_TEST_REQUIRED=1 MEZZO_E2E_REQUIRED=1
# Agents read this variable too, and don't start if its file is missing. So only targets that build the file set it.
phase-rest unit e2e flakes test-long: export MEZZO_LIBMESOS := $(LIBMESOS)
GOTEST := $(TESTENV) go test -json -vet=off -timeout $(or $(TIMEOUT),60m)
RUNNER := go run ./test/runner
REPORT := $(RUNNER) report

# The end-to-end tests use the machines of MEZZO_E2E_CLUSTER or Vagrant if there are any, and otherwise a VM of their own.
OWN_VM = $(if $(MEZZO_E2E_CLUSTER)$(wildcard .e2e/vagrant/*.json),,yes)
VM_UP = $(if $(OWN_VM),test/e2e/vm/host-deps.sh && go run ./test/e2e/vm up $(if $(NODES),-n $(NODES)),true)
VM_DOWN = $(if $(KEEP)$(MEZZO_E2E_CLUSTER),true,go run ./test/e2e/vm down)

# The phases of `make test`.
phase-packages:
	$(PHASE) 'test/deps.sh scenarios; test/runtime.sh $(VERSIONS) >/dev/null; $(if $(OWN_VM),test/e2e/vm/host-deps.sh)'
phase-modules:
	$(PHASE) 'go list -test -deps ./... >/dev/null'
# It also builds the runner, which the next three phases would otherwise each build.
phase-build: phase-modules
	$(PHASE) '$(MAKE) --no-print-directory build; $(RUNNER) list vm >/dev/null'
phase-vm-image: phase-packages
	$(PHASE) '$(if $(OWN_VM),test/e2e/vm/build-image.sh,true)'
phase-unit: phase-build phase-packages
	$(PHASE) '$(TESTENV) $(RUNNER) quick -rest bin/rest-unit.txt unit -timeout $(or $(TIMEOUT),60m)'
phase-vm-scenarios: phase-build phase-vm-image
	$(PHASE) '$(VM_UP); $(TESTENV) $(RUNNER) quick -rest bin/rest-vm.txt vm -count=1 -timeout $(or $(TIMEOUT),60m)'
# The scenarios fill two cores. Linux shares the CPUs among sessions, and each container has its own, so a test beside them would starve.
phase-scenarios: phase-unit phase-vm-scenarios
	$(PHASE) '$(TESTENV) $(RUNNER) quick -rest bin/rest-scenarios.txt system -timeout $(or $(TIMEOUT),60m)'

# The phases of `make test-ci`.
phase-all-packages:
	$(PHASE) '$(MAKE) --no-print-directory deps $(UI_MODULES)'
# A download can time out at a low priority, so this phase fetches the linter's modules. The installation reports errors.
phase-lint-modules:
	$(PHASE) 'test -x "$(GOLANGCI)" || go install -n $(GOLANGCI_PACKAGE) >/dev/null 2>&1 || true'
phase-unit-rest: phase-all-packages
	$(PHASE) '$(TESTENV) $(RUNNER) rest bin/rest-unit.txt'
phase-lint: phase-all-packages phase-lint-modules
	$(PHASE) 'nice -n 10 $(MAKE) --no-print-directory lint-scripts lint-ui lint-go'

# The phases of `make test-all`.
phase-libmesos:
	$(PHASE) 'client/libmesos/build.sh "$(LIBMESOS)"'
# An emulated machine that shares the CPUs with many containers misses its deadlines, so those start after it.
phase-rest: phase-libmesos phase-vm-rest
	$(PHASE) '$(TESTENV) $(RUNNER) rest bin/rest-scenarios.txt'
phase-vm-rest:
	$(PHASE) '$(VM_UP); $(TESTENV) $(RUNNER) rest bin/rest-vm.txt'
phase-race-build:
	$(PHASE) 'nice -n 10 $(MAKE) --no-print-directory race-packages'
phase-race: phase-race-build
	$(PHASE) '$(MAKE) --no-print-directory race'

unit: build ## run the tests that need no VM, except the long ones
	@test/deps.sh native
	client/libmesos/build.sh "$(LIBMESOS)"
	$(GOTEST) $$($(RUNNER) list native) | $(REPORT)

e2e: build ## run the end-to-end tests in a VM, or on the machines of MEZZO_E2E_CLUSTER or Vagrant; RUN=PATTERN selects some
	@$(VM_UP)
	@test/deps.sh native
	client/libmesos/build.sh "$(LIBMESOS)"
	rc=0; $(GOTEST) -count=1 -run '$(RUN)' ./test/e2e/... | $(REPORT) || rc=$$?; $(VM_DOWN); exit $$rc

FLAKY = $(shell $(if $(PKG),go list $(PKG) | sed 's|^mezzo|.|',$(RUNNER) list daemons))
flakes: build ## repeat the tests with daemons in random order under load, and list each failure; ROUNDS (3), PKG, RUN, SEED, LOAD
	@test/deps.sh native
	client/libmesos/build.sh "$(LIBMESOS)"
	$(if $(filter ./test/e2e%,$(FLAKY)),$(VM_UP))
	@rc=0; $(TESTENV) $(RUNNER) flakes -run '$(value RUN)' $(if $(ROUNDS),-rounds $(ROUNDS)) $(if $(SEED),-seed $(SEED)) \
		$(if $(LOAD),-load $(LOAD)) $(FLAKY) || rc=$$?; $(if $(filter ./test/e2e%,$(FLAKY)),$(VM_DOWN);) exit $$rc

test-long: export MEZZO_TEST_LONG := 1
test-long: deps build ## run what `make test-all` leaves out: Spark, 200 containers at once, the newest containerd, restores, joins, and the slow tests in the VM
	@test/deps.sh long
	client/libmesos/build.sh "$(LIBMESOS)"
	containerd2=$$(test/containerd2.sh); \
	( set +e; $(GOTEST) -timeout 3h -run "$$($(RUNNER) long native)" $$($(RUNNER) list long); \
	  MEZZO_TEST_CONTAINERD=$$containerd2 $(GOTEST) ./containerizer/... ./images/... ) | $(REPORT)
	$(MAKE) e2e NODES=2 TIMEOUT=3h RUN="$$($(RUNNER) long vm)"

test-oldest: ## run all but the long tests with the oldest containerd and runc that mezzo supports
	$(MAKE) --no-print-directory unit e2e VERSIONS=oldest

vm: ## build the VM for end-to-end tests, and start one
	test/e2e/vm/host-deps.sh
	go run ./test/e2e/vm up

# The race detector needs its own build of all packages. That build is faster without inlining (-l).
RACE := -race -gcflags='all=-dwarf=false -l'
# Without atexit_sleep_ms=0, each process sleeps for a second before it exits, and the fetcher's tests start many.
# The tests of agent/volume/snapshot are about 15 times slower under the race detector, so only three of them run, which take, fetch and prune.
race: ## run the short tests of packages with goroutines or locks under the race detector (needs gcc)
	GORACE=atexit_sleep_ms=0 CGO_ENABLED=1 go test $(RACE) -vet=off -short -timeout 20m $$($(RUNNER) list concurrent | grep -v ^./agent/volume/snapshot)
	CGO_ENABLED=1 go test $(RACE) -vet=off -run '^Test(ReadBack|PruneFreesRoom|PruneDuringFetch)$$' ./agent/volume/snapshot
race-packages:
	CGO_ENABLED=1 go list $(RACE) -export -test -deps $$($(RUNNER) list concurrent) >/dev/null

deps: ## install the Debian packages that tests need
	@test/deps.sh native
	@test/e2e/vm/host-deps.sh
