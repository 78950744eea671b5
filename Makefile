# `make run` starts a store, `make test` runs the core tests, and `make lint` runs the other checks that a change must pass.
# CI runs the same targets, and then the extended tests (.ci/run).
#
# Every target builds the whole workspace. Selecting one package would enable different features in shared crates, and
# rebuild them.

DATA ?= ./ullage-data
PREFIX ?= /usr/local
CARGO ?= cargo
FLAGS ?= --release --workspace --locked
DOCKER ?= docker
# The binary to package: that of `make dist`, or that of `make build` with QUICK=1.
PACKED := target/$(if $(filter 1,$(QUICK)),release,dist)/ullage
# The architectures that `make release` includes.
ARCHITECTURES ?= amd64 arm64
# Tests link the same library builds as the binary. Only the test code is compiled with little or no optimisation.
TEST_FLAGS ?= $(FLAGS) --config integration/tests.toml
# The tests in model/tests/fat need a feature of the model that the binary must not have, so the model is rebuilt for them.
PLANTED_FLAGS ?= $(TEST_FLAGS) --config profile.release.package.ullage-model.opt-level=0 --features ullage-model/planted-defects --test fat

test_names = $(sort $(notdir $(basename $(wildcard $(1)/tests/*.rs)) $(patsubst %/main.rs,%,$(wildcard $(1)/tests/*/main.rs))))
TESTS := --lib --bins $(addprefix --test ,$(filter-out fat,$(call test_names,*) $(call test_names,s3/*) $(call test_names,gateway/core)))
# A nextest filter for the tests that start the real binary.
CLUSTER_TESTS := (package(ullage) & kind(test))
# The Rust tests outside the core of .config/nextest.toml, and the simulations, of which the core runs only the first seeds.
EXTENDED_TESTS := (not default() | (binary(simulator) & test(/_seeds$$/))) - test(waits_for_a_mirror_that_spins_up)
CORE_SEEDS := ULLAGE_SIM_SEEDS=2 ULLAGE_SIM_REPLAYED=0
CONSOLE_CORE := $(patsubst %,tests/%.test.ts,buckets cluster-logic objects overview session text)
CONSOLE_EXTENDED := $(filter-out $(CONSOLE_CORE),$(patsubst console/%,%,$(wildcard console/tests/*.test.ts)))

MODULES ?= $(patsubst integration/manual/test_%.py,%,$(wildcard integration/manual/test_*.py))

SCRIPTS := integration/scripts
# Tools are installed in the user's cache, under a hash of the files that select their versions.
CACHE := $(shell bash -c '. $(SCRIPTS)/common.sh && echo "$$CACHE"')
hash = $(shell cat $(1) | sha256sum | cut -c 1-16)
TOOLS := $(CACHE)/test-tools-$(call hash,$(addprefix $(SCRIPTS)/,test-tools.sh requirements.txt js/package-lock.json) $(addprefix integration/tests/clients/,sdk.go minio/requirements.txt minio/package-lock.json))
export LINT_TOOLS := $(CACHE)/lint-tools-$(call hash,$(SCRIPTS)/*-tool.sh $(SCRIPTS)/requirements-*.txt helm/tests/requirements.txt)
NEXTEST := $(SCRIPTS)/nextest.sh $(CACHE)
# The previous release, with which this version must interoperate. integration/tests/released has a directory for each release's commit.
RELEASED := 141126b
# The stores in docs/reference/benchmarks.md.
PEERS := minio-server=2025.01.20 seaweedfs=4.18 garage=2.2.0

# jemalloc's build reads this. It would otherwise spend much of its time on debugging information.
export EXTRA_CFLAGS ?= -g0
# AWS-LC then takes its entropy from the kernel, instead of measuring CPU jitter at the start of every process.
export AWS_LC_SYS_NO_JITTER_ENTROPY ?= 1

# arm64 kernels use page sizes from 4 to 64 KiB. An allocator built for the largest size works with all of them.
ifeq ($(shell uname -m),aarch64)
export JEMALLOC_SYS_WITH_LG_PAGE := 16
endif

.NOTPARALLEL:
.PHONY: help run build install build-needs setup test test-all test-tools test-build test-core test-extended test-console-core test-console-extended test-rust test-fat test-unit test-cluster test-simulator test-console test-upgrade test-damage test-soak test-install test-arm64 test-compatibility test-kubernetes test-nas lint fmt docs scripts alerts chart console console-tools console-check clippy deny advisories bench bench-peers bench-spinning peer-programs dist package image release release-version test-manual test-release test-image workflows

help: ## Show this list.
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / {printf "%-22s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

run: build ## Build, then start a store in ./ullage-data (DATA=DIR for another directory).
	exec target/release/ullage standalone --data $(DATA) $(ARGS)

build: build-needs ## Build the binary, target/release/ullage.
	$(CARGO) build $(FLAGS) --bin ullage

# This does not depend on `build`, because root, under sudo, seldom has the user's Rust installation.
install: ## Install the binary that `make run` or `make build` has built in PREFIX/bin (PREFIX=/usr/local).
	@test -x target/release/ullage || { echo 'Run `make build` first, without sudo.' >&2; exit 1; }
	install -D target/release/ullage $(DESTDIR)$(PREFIX)/bin/ullage

build-needs:
	@$(SCRIPTS)/build-needs.sh
	@$(SCRIPTS)/rocksdb-library.sh

setup: build-needs test-tools ## Prepare this checkout for plain cargo commands and rust-analyzer.

test: test-core test-fat test-console-core ## Run the core tests (about 15 minutes after the build).

test-all: export ULLAGE_TEST_ALL := 1
test-all: export NEXTEST_PROFILE := all
test-all: test-rust test-fat test-console test-manual test-release ## Run the core and the extended tests, with every case of the wide test matrices and more simulator seeds (not in CI).

test-tools: ## Install the clients that the tests use, and link target/test-tools to them.
	@mkdir -p $(CACHE) && flock --close $(TOOLS).lock $(SCRIPTS)/test-tools.sh $(TOOLS)
	@mkdir -p target && rm -rf target/test-tools && ln -s $(TOOLS) target/test-tools

test-build: build-needs
	$(CARGO) test $(TEST_FLAGS) $(TESTS) --no-run

test-core: setup
	NEXTEST_PROFILE=core $(CORE_SEEDS) $(NEXTEST) $(TEST_FLAGS) $(TESTS)

test-extended: setup ## Run the Rust tests that `make test` omits (PARTITION=1/4 for the first quarter).
	NEXTEST_PROFILE=core $(NEXTEST) $(TEST_FLAGS) $(TESTS) --ignore-default-filter --filterset '$(EXTENDED_TESTS)' $(PARTITION:%=--partition hash:%)

test-rust: setup
	$(NEXTEST) $(TEST_FLAGS) $(TESTS)

test-fat: build-needs
	$(CARGO) test $(PLANTED_FLAGS)

test-unit: test-fat ## Run only the tests of individual crates.
	$(NEXTEST) $(TEST_FLAGS) $(TESTS) --filterset 'not ($(CLUSTER_TESTS) | binary(simulator))'

test-cluster: setup ## Run only the tests that start the real binary.
	$(NEXTEST) $(TEST_FLAGS) $(TESTS) --filterset '$(CLUSTER_TESTS)'

test-simulator: build-needs ## Run only the simulator.
	$(CARGO) test $(TEST_FLAGS) --test simulator

console-tools:
	@$(SCRIPTS)/console-tools.sh --browser

test-console: ## Run only the console's tests, in Chromium (after `make build`).
	$(SCRIPTS)/test-console.sh

test-console-core:
	ULLAGE_CONSOLE_TESTS='$(CONSOLE_CORE)' $(SCRIPTS)/test-console.sh

test-console-extended: ## Run the console's tests that `make test` omits (after `make build`).
	ULLAGE_CONSOLE_TESTS='$(CONSOLE_EXTENDED)' $(SCRIPTS)/test-console.sh

test-manual: build test-tools ## Run the commands of the manual's task pages on machines with systemd (MODULES='disks alerts' selects some). Needs Debian and root.
	rm -rf target/manual && packaging/package.sh target/release/ullage target/manual
	@# The tests mostly wait, so three modules run at once.
	cd integration/manual && printf 'test_%s\n' $(MODULES) | xargs --verbose --max-procs=3 --max-args=1 python3 -B -m unittest --failfast

test-release: ## Run only the tests of the release scripts, the CI script and the build cache (after `make build`).
	python3 -B -m unittest discover --start-directory packaging/tests

test-image: ## Start a store from the image's files, and write and read an object (after `make package`). Needs Debian and root.
	$(SCRIPTS)/test-image.sh target/package/image-$$(dpkg --print-architecture).tar.gz

test-upgrade: build-needs ## Test a rolling upgrade from the previous release, and a rollback, under load (not in CI).
	$(CARGO) build $(FLAGS) --bins
	released=$$($(SCRIPTS)/released-binary.sh $(RELEASED)) && export ULLAGE_RELEASED_BIN=$$(realpath $$released) \
		&& target/release/upgrade-test && $(MAKE) test-manual MODULES=upgrade

test-damage: build-needs ## Damage files and disks at random, and check that nothing is lost silently (ONLY=files or accidents; ROUNDS=500; SEEDS='7 12' replays rounds; not in CI).
	$(CARGO) build $(FLAGS) --bin ullage --bin damage-test
	$(if $(ROUNDS),ULLAGE_TEST_DAMAGE_ROUNDS=$(ROUNDS)) target/release/damage-test $(ONLY) $(SEEDS)

test-soak: build-needs test-tools ## Run a cluster under load and faults, and check for losses and leaks (MINUTES=120). Needs root (not in CI).
	$(CARGO) build $(FLAGS) --bin ullage --bin soak-test
	released=$${ULLAGE_RELEASED_BIN:-$$($(SCRIPTS)/released-binary.sh $(RELEASED))} && ULLAGE_RELEASED_BIN=$$released $(if $(MINUTES),ULLAGE_TEST_SOAK_MINUTES=$(MINUTES)) target/release/soak-test

test-install: build ## Test `make install`, and `cargo install --git` on the last commit (not in CI).
	$(SCRIPTS)/test-install.sh
	@# cargo install has moved target/release/ullage away.
	$(CARGO) build $(FLAGS) --bin ullage

test-arm64: setup ## Cross-build for arm64, and run vendors and the format tests under qemu-user. Needs Debian on amd64 (not in CI).
	ULLAGE_TEST_RELEASE=$(RELEASED) $(SCRIPTS)/test-arm64.sh $(NEXTEST) $(TEST_FLAGS) $(TESTS)

test-compatibility: build ## Run other projects' S3 test suites; select some with SUITES='swift moto'. Needs Debian (not in CI).
	integration/compatibility/run.sh target/compatibility target/release/ullage $(SUITES)

test-kubernetes: package test-tools ## Test the Helm chart on a real Kubernetes node; select scenarios with SCENARIOS='upgrade outside'. Needs Debian, root and micromamba (not in CI).
	helm=$$($(SCRIPTS)/helm-tool.sh $(LINT_TOOLS) 4) && integration/kubernetes/run.sh target/kubernetes target/package $$helm $(TOOLS)/venv/bin/python $(RELEASED) $(SCENARIOS)

test-nas: build ## Test devices on real NFS and Samba servers in a QEMU guest; select some with SHARES='nfs3 nfs4 smb'. Needs Debian and root (not in CI).
	integration/nas/run.sh target/nas target/release/ullage $(SHARES)

dist: build-needs ## Build the fastest binary, target/dist/ullage, with profile-guided optimisation (two more builds and a benchmark).
	$(CARGO) build $(FLAGS) --bin bench
	CARGO='$(CARGO)' packaging/optimise.sh target/release/bench target/dist/ullage

dist package: export ULLAGE_REVISION := $(shell git rev-parse --short=12 HEAD 2>/dev/null)
package: $(if $(filter 1,$(QUICK)),build,dist) ## Build a .deb, a tarball and the container image's files in target/package (QUICK=1 uses `make build` instead of `make dist`).
	packaging/package.sh $(PACKED) target/package
	packaging/image.sh $(PACKED) target/package

image: package ## Build the container image, ullage:latest and ullage:VERSION (accepts QUICK=1, and DOCKER=podman or buildah; `make release` builds a multi-architecture image).
	version=$$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) \
		&& $(DOCKER) build --file packaging/Dockerfile --tag ullage --tag "ullage:$$version" target/package

release-version: ## Print the version, and check that the chart has the same one (TAG=v1.2.3 also checks a git tag and the changelog).
	@packaging/release/version.sh "$$TAG"

release: ## Assemble packages, the multi-architecture image, SBOMs, the chart and checksums in target/publish (after `make package` on each of ARCHITECTURES).
	rm -rf target/publish
	packaging/release/assemble.sh target/package target/publish $(LINT_TOOLS) $(ARCHITECTURES)

lint: fmt docs scripts workflows chart console-check clippy deny ## Check formatting, docs, shell scripts, workflows, alerts, the Helm chart, the console, clippy, and the licences and sources of dependencies.

fmt:
	$(CARGO) fmt --all --check

docs: ## Check links and wording.
	python3 -B -m unittest discover --quiet --start-directory integration/docs
	python3 -B integration/docs/check.py

scripts: alerts
	@$(SCRIPTS)/check-scripts.sh

workflows: ## Check the GitHub Actions workflows.
	@$(SCRIPTS)/check-workflows.sh $(LINT_TOOLS)

alerts: ## Check alert rules and dashboards.
	@$(SCRIPTS)/check-alerts.sh $(LINT_TOOLS)

chart: ## Check the Helm chart.
	@$(SCRIPTS)/check-chart.sh $(LINT_TOOLS)

console: ## Rebuild console/dist after a change in console/src (needs Node.js).
	@$(SCRIPTS)/console-tools.sh
	cd console && npm run build

console-check: ## Check the console's format, lints and types, and that console/dist is up to date.
	@$(SCRIPTS)/console-tools.sh
	cd console && npm run check

clippy: build-needs
	$(CARGO) clippy $(FLAGS) --all-targets -- -D warnings

deny:
	tool=$$($(SCRIPTS)/deny-tool.sh $(LINT_TOOLS)) && $(CARGO) fetch --locked --quiet && $$tool --offline check bans licenses sources

advisories: ## Check dependencies for known vulnerabilities; fetches the advisory database.
	tool=$$($(SCRIPTS)/deny-tool.sh $(LINT_TOOLS)) && $$tool check advisories

bench: build-needs ## Build the benchmark, target/release/bench (see docs/internals/testing.md).
	$(CARGO) build $(FLAGS) --bin ullage --bin bench
	target/release/bench --help

peer-programs:
	@test -x target/peers/bin/minio || command -v micromamba > /dev/null \
		|| { echo 'Install micromamba, or put the programs minio, weed and garage into target/peers/bin.' >&2; exit 1; }
	test -x target/peers/bin/minio || micromamba create --yes --prefix $(CURDIR)/target/peers --channel conda-forge $(PEERS)

bench-spinning: build-needs peer-programs ## Count seeks and flushes on modelled spinning disks; needs root (ARGS='--rows get --size 128MiB' for a part).
	$(CARGO) build $(FLAGS) --bin ullage --bin bench
	target/release/bench spinning --directory target/spinning-data $(ARGS)

bench-peers: build-needs test-tools peer-programs ## Compare with MinIO, SeaweedFS and Garage, which micromamba installs into target/peers (ARGS='--setups single' for a part).
	$(CARGO) build $(FLAGS) --bin ullage --bin bench
	target/release/bench peers --directory target/peers-data $(ARGS)
