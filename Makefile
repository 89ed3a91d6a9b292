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

# npm writes this file when it has installed the libraries and tools of the web UI.
UI_MODULES := ui/node_modules/.package-lock.json

include test/tiers.mk test/suites.mk

.PHONY: help build ui libmesos dist demo test test-ci test-all lint lint-go lint-ui lint-scripts golangci-lint gen clean distclean

help: ## list the targets
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | sort | awk -F':.*## ' '{printf "  make %-12s %s\n", $$1, $$2}'

build: ## build bin/mezzo, with its other names (mesos-master, mesos-agent, …)
	@mkdir -p bin
	go build -trimpath -ldflags '$(LDFLAGS)' -o bin/mezzo ./cmd/mezzo
	@for n in mesos-master mesos-agent mesos-slave mesos-local; do ln -sf mezzo bin/$$n; done

ui: $(UI_MODULES) ## build the web UI into ui/dist, after a change in ui/; needs Node.js 26 or newer
	ui/build.sh

$(UI_MODULES): ui/package-lock.json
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

demo: ## roll back a bad release, and let an array of jobs borrow the idle CPUs of a site; STAY=1 keeps the cluster running
	@test/tools/demo/run.sh $(if $(STAY),-stay)

# test/tiers.mk has the phases of the next three targets.
test: ## run one end-to-end scenario for each capability, also in a VM, and the tests of the guarantees, the cores and the log
	@rm -f bin/phases.txt bin/rest-*.txt
	@echo "Seven phases run. packages, modules, build and vm-image prepare; unit and vm-scenarios test, and if they pass, scenarios."
	@$(call timed,phase-unit phase-scenarios phase-vm-scenarios)

test-ci: test ## run `make test`, then the tests in the product's own packages, and lint, as CI does
	@$(call timed,phase-unit-rest phase-lint)

test-all: test-ci ## run `make test-ci`, then all other tests but the long ones, and the race detector
	@$(call timed,phase-rest phase-vm-rest phase-race)

GOLANGCI_VERSION := v2.16.0
GOLANGCI_PACKAGE := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)
GOLANGCI := $(shell go env GOPATH)/bin/golangci-lint-$(GOLANGCI_VERSION)
lint: lint-scripts lint-ui lint-go ## run gofmt, this project's own checks, lint-scripts, lint-ui, and golangci-lint (which includes go vet)
	go test -vet=off ./internal/lint

lint-go: golangci-lint
	@out=$$(gofmt -l $$(git ls-files '*.go' | grep -v '\.pb\.go$$')); if [ -n "$$out" ]; then echo "gofmt would change:"; echo "$$out"; exit 1; fi
	"$(GOLANGCI)" run
# This benchmark is a module of its own, so a change of the main go.mod can break it unnoticed.
	go vet -C test/bench/replog .

lint-scripts: ## check Python files with ruff and shell scripts with shellcheck, apart from those in test/unlinted.txt
	@test/lint-scripts.sh

lint-ui: $(UI_MODULES) ## check the types, the format and the lint rules of the web UI
	cd ui && npm run --silent lint

# golangci-lint is built from source, which takes two minutes the first time. The file name
# includes the version so that it does not conflict with another installed version.
golangci-lint:
	@test -x "$(GOLANGCI)" || { d=$$(mktemp -d); GOBIN=$$d go install $(GOLANGCI_PACKAGE); \
	install -D "$$d/golangci-lint" "$(GOLANGCI)"; rm -r "$$d"; }

gen: ## generate Go code from the .proto files
	@test/deps.sh gen
	api/gen.sh

clean: ## remove what was built here
	rm -rf bin dist

distclean: clean ## clean, and remove the VM and its cache
	-go run ./test/e2e/vm down
	rm -rf .e2e "$${XDG_CACHE_HOME:-$$HOME/.cache}/mezzo" /var/cache/mezzo-test-bin
