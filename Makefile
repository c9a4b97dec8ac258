# make run            start three replicas on this host, behind one port
# make install        build a release, and install it as PREFIX/bin/hydrascale (default /usr/local)
# make test           run the unit tests, the simulation's fixed seeds and one scenario of each kind
#                     TEST=failover runs a group of scenarios, and FILTER=text the tests with that text in their name
# make unit           run only the unit tests and the simulation's fixed seeds
#                     PACKAGE=state builds and runs only that package's tests; FILTER=text also builds only what it needs
# make check          check format, lints, links, licences and dependencies; changes no source
#
# make test-ci        run the other scenarios of CI; also takes TEST
# make test-compose   run the image and compose.yaml on Podman, as root; ALL=1 adds the slow tests
# make gate           compare instructions, allocations, bytes, wake-ups and syncs with the expected ones
# make chaos          inject faults into real clusters for some minutes, and check their histories
# make release-check  build the executable that ships, and test that file for about two hours
# make simulate       run every command under 2,000 seeds of simulated faults; SEED=N SEEDS=1 repeats one seed
# make bench          measure a release build beside BASELINE, etcd and derper; ROW=name selects rows
#
# make console        format, check and build the web console
# make docs           build the documentation as a site into SITE
# make dist           build a release with its SBOM into DIST; `make packages` adds a deb and an rpm
#
# Each target installs what it needs, or prints the command that installs it. Builds, tools and results are in
# HYDRASCALE_TEST_CACHE, ~/.cache/hydrascale by default. chaos-tests/long.mk lists the other long commands.

SHELL := /bin/bash
HYDRASCALE_TEST_CACHE ?= $(HOME)/.cache/hydrascale
CARGO_TARGET_DIR ?= $(HYDRASCALE_TEST_CACHE)/target
# The RocksDB library depends on its version and on the flags of every build.
ROCKSDB_KEY := $(shell cat .cargo/config.toml <(grep -A2 'name = "librocksdb-sys"' Cargo.lock) | sha256sum 2>/dev/null | cut -c1-16)
ROCKSDB_LIB_DIR ?= $(HYDRASCALE_TEST_CACHE)/rocksdb/$(ROCKSDB_KEY)
export HYDRASCALE_TEST_CACHE CARGO_TARGET_DIR ROCKSDB_LIB_DIR

STAGE := deploy/build/stage
CARGO_DENY = $$(.ci/tools --path cargo-deny)
SERVER := $(CARGO_TARGET_DIR)/debug/hydrascale
GATE := $(CARGO_TARGET_DIR)/debug/cost-gate benches/gate/expected.json
# The revision that measurements compare with: version 0.2.0.
BASELINE ?= cde5a112
BASELINE_COMMIT = $(shell git rev-parse --short --verify --quiet "$(BASELINE)^{commit}" || echo "$(BASELINE)")
BASELINE_SERVER = $(HYDRASCALE_TEST_CACHE)/predecessor/$(BASELINE_COMMIT)/hydrascale
# Cargo unifies features over the selected packages and targets. Every build of the tests selects the
# workspace and a test, so that nothing is compiled twice.
TEST_BUILD := cargo build --locked --workspace --test scenarios --bin hydrascale
# The features that the tests select, for a build of the server alone.
TEST_FEATURES := $(patsubst %,--features hydrascale-%/testing,api cluster control identity migration netmap raft relay)
RELEASE_BUILD := cargo build --locked --release --workspace --bin hydrascale
# The long tests need no server of their own if HYDRASCALE_BIN names one.
SERVER_TARGET := $(if $(HYDRASCALE_BIN),,--bin hydrascale)
CHAOS_BUILD := cargo build --locked --workspace --test scenarios $(SERVER_TARGET) --bin chaos
CARGO_TEST := cargo test --locked --workspace
# PROFILE=dev measures or attacks the build of the tests instead of a release build.
ifeq ($(PROFILE),dev)
PROFILE_BUILD := $(TEST_BUILD)
PROFILE_DIR := debug
else ifeq ($(PROFILE),checked)
PROFILE_BUILD := cargo build --locked --workspace --profile checked --test simulation $(SERVER_TARGET)
PROFILE_DIR := checked
else
PROFILE_BUILD := $(RELEASE_BUILD)
PROFILE_DIR := release
endif

.DEFAULT_GOAL := help
.NOTPARALLEL:
.PHONY: help run test unit test-ci test-compose check gate chaos console docs dist install packages first-run build test-build setup-build \
  setup-rust check-sources gate-build gate-writes chaos-build programs-build

help:
	@sed -n '/^$$/q;s/^# \{0,1\}//p' Makefile

run: build
	@exec $(SERVER) demo

# TEST is a module of chaos-tests/tests/main.rs. TEST and FILTER include the scenarios of release-check, and FILTER
# also the weekly ones and those that run only on request. JOBS=N runs N tests at a time.
ifneq ($(FILTER),)
TIERS := unit,test,ci,release,weekly,on-request
else ifneq ($(TEST),)
TIERS := test,ci,release
else
TIERS := unit,test
endif
test: test-build
	@$(STAGE) test .ci/test $(TIERS) "$(TEST)" "$(FILTER)"

ifeq ($(PACKAGE)$(FILTER),)
unit: test-build
	@$(STAGE) unit .ci/test unit
else
unit: setup-rust
	@packages=$$(.ci/select-packages "$(PACKAGE)" "$(FILTER)") && \
	  HYDRASCALE_TEST_PACKAGES=$$packages $(STAGE) unit .ci/test unit "" "$(FILTER)"
endif

test-ci: test-build
	@$(STAGE) test-ci .ci/test ci "$(TEST)"

# HYDRASCALE_BIN=file puts that executable into the image.
test-compose: $(if $(HYDRASCALE_BIN),,test-build)
	@$(STAGE) compose .ci/compose $(or $(HYDRASCALE_BIN),$(SERVER)) "$(FILTER)"

check: check-sources
	@$(STAGE) clippy cargo clippy --locked --workspace --all-targets -- -D warnings

# CI runs Clippy as a part of its build instead (.ci/rustc-with-clippy).
check-sources: setup-build
	@$(STAGE) format cargo fmt --all --check
	@$(STAGE) names .ci/names
	@$(STAGE) lint .ci/lint
	@$(STAGE) console deploy/build/console check
	@$(STAGE) links python3 -B deploy/site/links.py
	@$(STAGE) fresh-clone python3 -B chaos-tests/installation/fresh_clone.py
	@$(STAGE) architecture .ci/architecture
	@$(STAGE) planted-patches .ci/planted --check
	@$(STAGE) workflows $$(.ci/tools --path actionlint) .github/workflows/*.yml
	@$(STAGE) deny $(CARGO_DENY) --locked --workspace check licenses bans sources

# UPDATE=1 replaces the expected figures. PROFILES=directory keeps the profile of each workload, for callgrind_annotate.
gate: gate-build gate-writes
	@.ci/tools valgrind
	@$(STAGE) gate $(GATE) $(if $(UPDATE),--update) $(if $(PROFILES),--profiles $(PROFILES))

# Wake-ups and syncs need real processes, so a scenario of `make test-ci` counts them.
gate-writes: gate-build
	@$(STAGE) gate-writes .ci/test ci costs "one write takes"

# SEED=N repeats the runs of a seed.
chaos: chaos-build
	@.ci/tools namespace faketime porcupine
	@$(STAGE) chaos .ci/chaos $(CARGO_TARGET_DIR)/debug/chaos $(SEED)

console:
	@deploy/build/console build

# The reference is generated from the server. EXECUTABLE=file uses that file instead of a new build.
SITE ?= $(HYDRASCALE_TEST_CACHE)/site
docs: $(if $(EXECUTABLE),,build)
	@deploy/build/packages python
	@mdbook=$$(.ci/tools --path mdbook) && $(STAGE) site python3 -B deploy/site/build.py "$$mdbook" $(or $(EXECUTABLE),$(SERVER)) $(SITE)

# ARCH=arm64 cross-compiles. RocksDB is compiled from source. SHARED=1 links the library of the tests instead, which halves the time.
DIST ?= $(HYDRASCALE_TEST_CACHE)/dist
BUILD_DIST := $(if $(SHARED),,env -u ROCKSDB_LIB_DIR) deploy/build/dist
dist: setup-build
	@.ci/tools cargo-auditable cargo-cyclonedx
	@$(STAGE) dist $(BUILD_DIST) $(DIST)

PREFIX ?= /usr/local
install: dist
	install -D $(DIST)/hydrascale $(DESTDIR)$(PREFIX)/bin/hydrascale

# EXECUTABLE=file packages that file instead of a new release build.
packages: $(if $(EXECUTABLE),,dist)
	@deploy/build/packages packaging python
	@.ci/tools cargo-deb cargo-generate-rpm
	@$(STAGE) packages deploy/build/package $(or $(EXECUTABLE),$(DIST)/hydrascale) $(DIST)

first-run:
	@.ci/first-run $(or $(REVISIONS),$(BASELINE_COMMIT) HEAD)

build: setup-build
	@$(STAGE) build cargo build --locked --workspace --bin hydrascale $(TEST_FEATURES)

test-build: setup-build
	@$(STAGE) test-build $(TEST_BUILD) --tests

gate-build: setup-build
	@$(STAGE) gate-build $(TEST_BUILD) --bin cost-gate

chaos-build: setup-build
	@$(STAGE) chaos-build $(CHAOS_BUILD)

programs-build: setup-build
	@$(STAGE) programs-build $(TEST_BUILD) --bins

setup-build: setup-rust
	@deploy/build/console bundle

# All goals except run and build need Python for .ci/tools.
setup-rust:
	@deploy/build/packages build $(if $(filter-out run build,$(MAKECMDGOALS)),python)
	@$(STAGE) rocksdb deploy/build/rocksdb

include benches/bench.mk chaos-tests/long.mk
