# `make run` starts a store, `make test` passes every test, `make lint` is what a change must pass besides.
# CI runs these same targets (.ci/run).
#
# Everything is built for the whole workspace: selecting a package would select other features for shared crates, and
# build them again.

DATA ?= ./ullage-data
CARGO ?= cargo
FLAGS ?= --release --workspace --locked
DOCKER ?= docker
# Which binary is packed: that of `make dist`, or with QUICK=1 that of `make build`.
PACKED := target/$(if $(filter 1,$(QUICK)),release,dist)/ullage
# Tests link the libraries as the binary has them; only their own code is compiled with little or no optimisation.
TEST_FLAGS ?= $(FLAGS) --config integration/tests.toml
# The tests in model/tests/fat need a model with a feature that the binary must not have, so it is built again for them.
PLANTED_FLAGS ?= $(TEST_FLAGS) --config profile.release.package.ullage-model.opt-level=0 --features ullage-model/planted-defects --test fat
# More than there are processors: tests wait much of their time.
TEST_THREADS ?= 4
CLUSTER_TEST_THREADS ?= 4

test_names = $(sort $(notdir $(basename $(wildcard $(1)/tests/*.rs)) $(patsubst %/main.rs,%,$(wildcard $(1)/tests/*/main.rs))))
CRATE_TESTS := --lib --bins $(addprefix --test ,$(filter-out fat $(call test_names,integration),$(call test_names,*) $(call test_names,s3/*)))
CLUSTER_TESTS := $(addprefix --test ,$(filter-out simulator,$(call test_names,integration)))

SCRIPTS := integration/scripts
TOOLS := $(CURDIR)/target/test-tools
LINT_TOOLS := $(CURDIR)/target/lint-tools
# The release that processes of today must work beside (integration/tests/released has a folder named for the commit of each).
RELEASED := 18f8af2

# jemalloc's build reads this. It would otherwise spend much of its time on debugging information.
export EXTRA_CFLAGS ?= -g0

# Kernels for arm64 have pages of 4 to 64 KiB; an allocator built for the largest runs on all of them.
ifeq ($(shell uname -m),aarch64)
export JEMALLOC_SYS_WITH_LG_PAGE := 16
endif

.NOTPARALLEL:
.PHONY: help run build build-needs test test-tools test-build test-build-cluster test-build-unit test-unit test-cluster test-simulator test-console test-upgrade test-install test-compatibility test-kubernetes lint fmt docs scripts alerts chart console console-tools console-check clippy deny advisories bench dist package image

help: ## This list.
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "%-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

run: build ## Build, then start a store in ./ullage-data (DATA=DIR for another directory).
	exec target/release/ullage standalone --data $(DATA) $(ARGS)

build: build-needs ## Build the binary, target/release/ullage.
	$(CARGO) build $(FLAGS) --bin ullage

build-needs:
	@$(SCRIPTS)/build-needs.sh
	@$(SCRIPTS)/rocksdb-library.sh

test: test-build test-unit test-cluster test-simulator test-console ## Everything: unit tests, whole clusters with real clients, the simulator, the console in a browser.

test-tools: ## The clients that tests run, into target/test-tools.
	@$(SCRIPTS)/test-tools.sh $(TOOLS)

test-build: test-build-cluster test-build-unit

test-build-cluster: build test-tools
	$(CARGO) test $(TEST_FLAGS) $(CLUSTER_TESTS) --no-run

test-build-unit: build-needs
	$(CARGO) test $(TEST_FLAGS) $(CRATE_TESTS) --test simulator --no-run
	$(CARGO) test $(PLANTED_FLAGS) --no-run

test-unit: ## Only the tests of single crates.
	$(CARGO) test $(TEST_FLAGS) $(CRATE_TESTS) --no-fail-fast -- --test-threads=$(TEST_THREADS)
	$(CARGO) test $(PLANTED_FLAGS)

test-cluster: ## Only the tests that run the real binary (after `make test-build`).
	ULLAGE_TEST_TOOLS=$(TOOLS)/venv/bin $(CARGO) test $(TEST_FLAGS) $(CLUSTER_TESTS) --no-fail-fast -- --test-threads=$(CLUSTER_TEST_THREADS)

test-simulator: build-needs ## Only the simulator.
	$(CARGO) test $(TEST_FLAGS) --test simulator

console-tools:
	@$(SCRIPTS)/console-tools.sh --browser

test-console: console-tools ## Only the console's tests, in Chromium (after `make build`).
	cd console && npm test

test-upgrade: build-needs ## A cluster of the release before goes over to today's and back while it is used (not in CI).
	$(CARGO) build $(FLAGS) --bins
	released=$$($(SCRIPTS)/released-binary.sh $(RELEASED)) && ULLAGE_RELEASED_BIN=$$released target/release/upgrade-test

test-install: build-needs ## The `cargo install --git` of docs/getting-started/install.md, from this clone's last commit (not in CI).
	$(SCRIPTS)/test-install.sh
	@# cargo install has moved target/release/ullage away.
	$(CARGO) build $(FLAGS) --bin ullage

test-compatibility: build ## Other projects' S3 test suites against a store (SUITES='swift moto' for some): needs Debian (not in CI).
	integration/compatibility/run.sh target/compatibility target/release/ullage $(SUITES)

test-kubernetes: package test-tools ## The Helm chart on a real Kubernetes node (SCENARIOS='upgrade outside' for some): needs Debian, root and micromamba (not in CI).
	helm=$$($(SCRIPTS)/helm-tool.sh $(LINT_TOOLS) 4) && integration/kubernetes/run.sh target/kubernetes target/package $$helm $(TOOLS)/venv/bin/python $(RELEASED) $(SCENARIOS)

dist: build-needs ## Build the fastest binary, target/dist/ullage: two more builds, with a benchmark between them.
	$(CARGO) build $(FLAGS) --bin bench
	CARGO='$(CARGO)' packaging/optimise.sh target/release/bench target/dist/ullage

dist package: export ULLAGE_REVISION := $(shell git rev-parse --short=12 HEAD 2>/dev/null)
package: $(if $(filter 1,$(QUICK)),build,dist) ## A .deb, a tarball with units and settings, and the files of a container image, into target/package (of `make dist`; with QUICK=1 of `make build`).
	packaging/package.sh $(PACKED) target/package
	packaging/image.sh $(PACKED) target/package

image: package ## A container image, ullage:latest and ullage:VERSION (QUICK=1 as above; DOCKER=podman or DOCKER=buildah builds it too; packaging/Dockerfile tells of several architectures).
	version=$$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) \
		&& $(DOCKER) build --file packaging/Dockerfile --tag ullage --tag "ullage:$$version" target/package

lint: fmt docs scripts chart console-check clippy deny ## Format, shell scripts, the Helm chart, the console, clippy, licences and sources of dependencies.

fmt:
	$(CARGO) fmt --all --check

docs: ## Check links and wording.
	python3 -B -m unittest discover --quiet --start-directory integration/docs
	python3 -B integration/docs/check.py

scripts: alerts
	@$(SCRIPTS)/check-scripts.sh

alerts: ## Check alert rules and dashboards.
	@$(SCRIPTS)/check-alerts.sh $(LINT_TOOLS)

chart: ## Check the Helm chart.
	@$(SCRIPTS)/check-chart.sh $(LINT_TOOLS)

console: ## Build console/dist anew, after a change in console/src (needs Node.js).
	@$(SCRIPTS)/console-tools.sh
	cd console && npm run build

console-check: ## Check the console's format, lints and types, and that console/dist is up to date.
	@$(SCRIPTS)/console-tools.sh
	cd console && npm run check

clippy: build-needs
	$(CARGO) clippy $(FLAGS) --all-targets -- -D warnings

deny:
	tool=$$($(SCRIPTS)/deny-tool.sh $(LINT_TOOLS)) && $(CARGO) fetch --locked --quiet && $$tool --offline check bans licenses sources

advisories: ## Known vulnerabilities of dependencies; fetches the advisory database.
	tool=$$($(SCRIPTS)/deny-tool.sh $(LINT_TOOLS)) && $$tool check advisories

bench: build-needs ## Build the benchmark, target/release/bench (docs/internals/testing.md says how to use it).
	$(CARGO) build $(FLAGS) --bin ullage --bin bench
	target/release/bench --help
