# make run             start three replicas on loopback behind one port
# make unit            run the unit tests of all packages; FILTER=text selects tests
# make test            run all tests, with real clients and killed replicas; TEST=failover runs one group of scenarios
# make check           check format, lints, docs, licences and dependencies; changes no source
# make console         format, check and build the web console in src/console
# make simulate        run every command under 2,000 seeds of simulated faults; resumes and writes the report
# make bench           measure a release build beside BASELINE, etcd, derper and the machine's limits
# make docs            build the documentation as a site into SITE, and check its links
# make dist            build a release with its SBOM into DIST
#
# Parts of make test
# make integration     run the scenarios with real processes; JOBS=1 runs one at a time
# make gate            compare instructions, allocations and bytes with the expected ones
#
# Faults and attacks
# make chaos           inject faults into real clusters for some minutes and check their histories
# make chaos-long      inject faults for hours; resumes after an interruption and writes the report
# make planted         prove that the tests detect known bugs
# make soak            keep three replicas under churn for TIME seconds (an hour), and the state for a simulated year
# make report          write the report into the cache from the newest results; the long commands also do this
# make crash-loop      kill replicas for CRASH_ROUNDS rounds and check that no registration is lost
# make audit-kills     check the audit log over 100 kills of the leader
# make frozen          measure a frozen replica and a dead host behind each balancer; resumes; needs micromamba
# make attack          attack every port of a replica from many addresses; resumes and writes the report
# make fuzz            fuzz every parser until it has had TIME seconds of CPU in all; resumes and writes the report
#
# Compatibility
# make scenarios       run the client scenarios with all versions of the official client; resumes and writes the report
# make conformance     compare the policy engine and the API with the captures in HYDRASCALE_CONFORMANCE_DIR
# make test-operator   run Tailscale's Kubernetes operator against a cluster; needs micromamba
# make test-keycloak   run single sign-on against Keycloak; needs Maven and a JDK 21 or newer
# make test-upgrade    upgrade a cluster that runs the previous release, or the revision PREVIOUS
#
# Releases
# make advisories      check the dependencies for known vulnerabilities; needs access to RustSec's database
# make reproducible    build the release twice in different folders, and compare the files
# make packages        build a deb and an rpm into DIST
# make test-packages   install and run the packages, the image, the compose file, cloud-init and the Helm chart
#
# Measurements
# make first-run       time the first `make run` of REVISIONS, each with empty caches
# make bench-failover  measure how faults delay writers, compared with etcd; 40 minutes
# make bench-snapshot  measure a snapshot of 100,000 nodes; 5 minutes
# make bench-logins    measure 500 logins at once at a slow identity provider
# make bench-api       measure the list of 10,000 nodes, compared with a copy of its bytes
# make bench-console   measure the console with 10,000 machines and with Lighthouse
# make bench-funnel    measure the throughput of the Funnel ingress, compared with a TCP forwarder
# make bench-policy    measure time, instructions and memory of the policy engine
#
# Every target first installs the packages that it needs, on Debian as root; elsewhere it prints the line to run.
# HYDRASCALE_TEST_CACHE is the folder of builds, tools and clients, shared by all checkouts.

SHELL := /bin/bash
HYDRASCALE_TEST_CACHE ?= $(HOME)/.cache/hydrascale
CARGO_TARGET_DIR ?= $(HYDRASCALE_TEST_CACHE)/target
CRASH_ROUNDS ?= 200
# The RocksDB library depends on its version and on the flags of every build.
ROCKSDB_KEY := $(shell cat .cargo/config.toml <(grep -A2 'name = "librocksdb-sys"' Cargo.lock) | sha256sum | cut -c1-16)
ROCKSDB_LIB_DIR ?= $(HYDRASCALE_TEST_CACHE)/rocksdb/$(ROCKSDB_KEY)
export HYDRASCALE_TEST_CACHE CARGO_TARGET_DIR ROCKSDB_LIB_DIR

STAGE := deploy/build/stage
CARGO_DENY := $(HYDRASCALE_TEST_CACHE)/tools/bin/cargo-deny
SERVER := $(CARGO_TARGET_DIR)/debug/hydrascale
GATE := $(CARGO_TARGET_DIR)/debug/cost-gate benches/gate/expected.json
# The revision that measurements compare with.
BASELINE ?= 4218534
BASELINE_COMMIT = $(shell git rev-parse --short --verify --quiet "$(BASELINE)^{commit}" || echo "$(BASELINE)")
BASELINE_SERVER = $(HYDRASCALE_TEST_CACHE)/predecessor/$(BASELINE_COMMIT)/hydrascale
# The revision that upgrade tests start from: the newest release before this commit, or BASELINE if there is none.
PREVIOUS ?= $(shell git describe --tags --abbrev=0 --match 'v[0-9]*' HEAD^ 2>/dev/null || echo "$(BASELINE)")
PREVIOUS_COMMIT = $(shell git rev-parse --short --verify --quiet "$(PREVIOUS)^{commit}" || echo "$(PREVIOUS)")
PREVIOUS_SERVER = $(HYDRASCALE_TEST_CACHE)/predecessor/$(PREVIOUS_COMMIT)/hydrascale
# Cargo unifies features over the selected packages and targets. Every build of the tests selects the
# workspace and a test, so that nothing is compiled twice.
TEST_BUILD := cargo build --locked --workspace --test scenarios --bin hydrascale
# The features that the tests select, for a build of the server alone.
TEST_FEATURES := hydrascale-api/testing,hydrascale-control/testing,hydrascale-identity/testing,hydrascale-migration/testing,hydrascale-relay/testing
RELEASE_BUILD := cargo build --locked --release --workspace --bin hydrascale
CARGO_TEST := cargo test --locked --workspace

.DEFAULT_GOAL := help
.NOTPARALLEL:
.PHONY: help run unit test check console docs simulate bench dist integration gate chaos chaos-long planted crash-loop \
  audit-kills frozen attack fuzz scenarios conformance test-operator test-keycloak test-upgrade advisories reproducible \
  packages test-packages first-run bench-failover bench-snapshot bench-logins bench-api bench-console bench-policy \
  bench-funnel soak report build test-build setup-build setup-tools

help:
	@sed -n '/^$$/q;s/^# \{0,1\}//p' Makefile

check: setup-build setup-tools
	@$(STAGE) format cargo fmt --all --check
	@$(STAGE) console deploy/build/console check
	@deploy/build/packages python
	@$(STAGE) links python3 -B deploy/site/links.py
	@$(STAGE) architecture .ci/architecture
	@$(STAGE) clippy cargo clippy --locked --workspace --all-targets -- -D warnings
	@RUSTDOCFLAGS="-D warnings" $(STAGE) docs cargo doc --locked --workspace --no-deps
	@$(STAGE) workflows .ci/actionlint
	@$(STAGE) deny $(CARGO_DENY) --locked check licenses bans sources

console:
	@deploy/build/console build

# The reference is generated from the server. EXECUTABLE=file uses that file instead of a new build.
SITE ?= $(HYDRASCALE_TEST_CACHE)/site
docs: $(if $(EXECUTABLE),,build)
	@deploy/build/packages python
	@mdbook=$$(.ci/mdbook) && $(STAGE) site python3 -B deploy/site/build.py "$$mdbook" $(or $(EXECUTABLE),$(SERVER)) $(SITE)

# TEST=failover selects a group of scenarios (a module of chaos-tests/tests/main.rs).
# FILTER=text selects the tests whose names contain the text, and includes the ignored scenarios.
test:
	@$(MAKE) --no-print-directory --keep-going $(if $(TEST),,unit) integration $(if $(TEST)$(FILTER),,gate)

# The conformance tests are ignored, and run only if their data is available.
unit: setup-build
	@$(STAGE) unit-build $(CARGO_TEST) --no-run
	@$(STAGE) unit $(CARGO_TEST) --no-fail-fast $(if $(FILTER),-- "$(FILTER)")
	@$(if $(FILTER),,$(if $(HYDRASCALE_CONFORMANCE_DIR),$(STAGE) conformance $(CONFORMANCE)))

SELECTION = $(if $(FILTER),--include-ignored "$(FILTER)")
integration: export HYDRASCALE_CHAOS_GROUP = $(TEST)
integration: test-build
	@$(STAGE) programs .ci/scenario-programs $(SELECTION)
	@$(STAGE) scenarios $(CARGO_TEST) --test scenarios -- $(SELECTION) $(if $(JOBS),--test-threads $(JOBS))

# UPDATE=1 replaces the expected figures. PROFILES=folder keeps the profile of each workload, for callgrind_annotate.
gate: setup-build
	@deploy/build/packages valgrind
	@$(STAGE) gate-build $(TEST_BUILD) --bin cost-gate
	@$(STAGE) gate $(GATE) $(if $(UPDATE),--update) $(if $(PROFILES),--profiles $(PROFILES))

# SEED=N SEEDS=1 repeats one seed, TIER=log, cluster or netmaps selects one tier, and SHRINK=1 reduces the first failure.
# BUG=name plants a known bug (raft/machine/src/planted.rs), and the run must fail.
# Only a run without SEED, SEEDS, TIER and BUG resumes and writes the report. Such a run uses the optimised profile
# `checked`, as planted and chaos-long do; PROFILE=dev uses the build of the tests instead.
SELECTED = $(SEED)$(SEEDS)$(TIER)$(BUG)
SERIES_PROFILE = $(or $(PROFILE),$(if $(SELECTED),dev,checked))
SERIES_FOLDER = $(CARGO_TARGET_DIR)/$(SERIES_PROFILE:dev=debug)
SIMULATION = $(CARGO_TEST) --profile $(SERIES_PROFILE) --test simulation
SIMULATE = $(if $(SELECTED),,.ci/report) env HYDRASCALE_SIM_SEED=$(SEED) HYDRASCALE_SIM_SEEDS=$(SEEDS) \
  HYDRASCALE_SIM_BUG=$(BUG) HYDRASCALE_SIM_SHRINK=$(SHRINK) $(SIMULATION) -- --ignored --nocapture --test-threads 1
simulate: setup-build
	$(if $(filter-out log cluster netmaps,$(TIER)),$(error TIER=$(TIER) is not a tier: use log, cluster or netmaps))
	@deploy/build/packages python
	@$(STAGE) simulate-build $(SIMULATION) --no-run
	@$(STAGE) simulate $(SIMULATE) chosen_seeds_of_the_$(TIER)

# Prints after how many seeds the simulation finds each planted bug; fails if one is missed. BUG=name selects one.
# Every build of the tests has the bugs. To plant one in real replicas:
# HYDRASCALE_PLANTED_BUG=name chaos run --workload users,nodes --nemesis kill-leader,halves
planted: test-build
	@deploy/build/packages python
	@$(STAGE) simulate-build $(SIMULATION) --no-run
	@$(STAGE) planted $(SIMULATE) planted::every_planted_bug
	@deploy/build/packages namespace
	@CI=true HYDRASCALE_PLANTED_BUG=apply-panics \
		$(STAGE) planted-faults $(CARGO_TEST) --test scenarios -- --ignored "faults::planted panic"

# SEED=N repeats the runs of a seed.
chaos: setup-build
	@deploy/build/packages namespace faketime
	@$(STAGE) chaos-build $(TEST_BUILD) --bin chaos
	@$(STAGE) chaos .ci/chaos $(CARGO_TARGET_DIR)/debug/chaos $(SEED)

# RUNS=N SEED=N choose the runs, and JOBS=N performs N at once.
# The cache keeps the results of each commit and the histories that failed.
chaos-long: SERIES_PROFILE = $(or $(PROFILE),checked)
chaos-long: setup-build
	@deploy/build/packages namespace faketime haproxy curl python
	@.ci/pebble
	@.ci/tailscale
	@$(STAGE) chaos-build cargo build --locked --workspace --profile $(SERIES_PROFILE) --test simulation \
	  --bin hydrascale --bin chaos
	@$(STAGE) chaos-long .ci/report $(SERIES_FOLDER)/chaos long \
	  --folder $(HYDRASCALE_TEST_CACHE)/chaos-long $(if $(RUNS),--runs $(RUNS)) $(if $(SEED),--seed $(SEED)) \
	  $(if $(JOBS),--jobs $(JOBS))

soak: setup-build
	@deploy/build/packages namespace haproxy curl python
	@.ci/pebble
	@$(STAGE) soak-build $(TEST_BUILD) --test simulation --bin chaos
	@$(STAGE) year .ci/report $(CARGO_TEST) --test simulation -- --ignored --nocapture year::
	@$(STAGE) soak .ci/report $(CARGO_TARGET_DIR)/debug/chaos soak $(if $(TIME),--time $(TIME))

report:
	@deploy/build/packages python
	@.ci/report

frozen: test-build
	@$(STAGE) programs .ci/scenario-programs --include-ignored "frozen::clients leave"
	@$(STAGE) frozen .ci/frozen

# The cache keeps the rows of each commit. PROFILE=dev uses the build of the tests, and PROFILE=checked the build of
# `make simulate`. HYDRASCALE_BIN=file attacks that executable, such as the one of `make dist`.
ATTACKED = $(if $(HYDRASCALE_BIN),-$(shell sha256sum "$(HYDRASCALE_BIN)" | cut -c1-16))
attack: setup-build
	@deploy/build/packages namespace
	@$(STAGE) attack-build $(PROFILE_BUILD) --bin hs-attack
	@ulimit -Sn hard; $(STAGE) attack .ci/report $(CARGO_TARGET_DIR)/$(PROFILE_FOLDER)/hs-attack \
	  $(HYDRASCALE_TEST_CACHE)/attack/$(shell git rev-parse --short HEAD)-$(PROFILE_FOLDER)$(ATTACKED)

audit-kills:
	@HYDRASCALE_AUDIT_KILLS=100 $(MAKE) --no-print-directory test TEST=security FILTER="leader kills"

# TARGET="stun derp" chooses targets.
fuzz: setup-build
	@RUSTC_WORKSPACE_WRAPPER=$(CURDIR)/.ci/instrument $(STAGE) fuzz-build cargo build --locked --workspace --features hydrascale-fuzz/libfuzzer --bin fuzz
	@$(STAGE) fuzz .ci/report .ci/fuzz $(CARGO_TARGET_DIR)/debug/fuzz $(or $(TIME),900) $(TARGET)

advisories: setup-tools
	@$(CARGO_DENY) --locked fetch db || { \
	  echo "cannot fetch https://github.com/RustSec/advisory-db, so no dependency was checked; run this with access to it" >&2; exit 1; }
	@$(STAGE) advisories $(CARGO_DENY) --locked --offline check advisories

# RocksDB is compiled from source. SHARED=1 links the library of the tests instead, which halves the time.
DIST ?= $(HYDRASCALE_TEST_CACHE)/dist
BUILD_DIST := $(if $(SHARED),,env -u ROCKSDB_LIB_DIR) deploy/build/dist
dist: setup-build
	@deploy/build/packages python
	@.ci/tools cargo-auditable cargo-cyclonedx
	@$(STAGE) dist $(BUILD_DIST) $(DIST)

reproducible: dist
	@$(STAGE) dist-again $(BUILD_DIST) $(DIST)/again
	@diff $(DIST)/SHA256SUMS $(DIST)/again/SHA256SUMS && echo "the two builds are identical"

# EXECUTABLE=file packages that file instead of a new release build.
packages: $(if $(EXECUTABLE),,dist)
	@deploy/build/packages packaging python
	@.ci/tools cargo-deb cargo-generate-rpm
	@$(STAGE) packages deploy/build/package $(or $(EXECUTABLE),$(DIST)/hydrascale) $(DIST)

# FILTER=text selects the tests whose names contain the text. They need root and micromamba.
test-packages: packages
	@deploy/build/packages installation
	@$(STAGE) predecessor-build .ci/predecessor $(PREVIOUS_COMMIT)
	@$(STAGE) kubernetes .ci/kubernetes
	@HYDRASCALE_PREDECESSOR=$(PREVIOUS_SERVER) $(STAGE) installation .ci/installation $(DIST) $(FILTER)

scenarios: test-build
	@$(STAGE) scenarios .ci/scenarios

test-operator:
	@$(MAKE) --no-print-directory test TEST=headscale FILTER="Kubernetes operator"

test-keycloak:
	@$(MAKE) --no-print-directory test TEST=keycloak FILTER=Keycloak

test-upgrade: setup-build
	@$(STAGE) predecessor-build .ci/predecessor $(PREVIOUS_COMMIT)
	@HYDRASCALE_PREDECESSOR=$(PREVIOUS_SERVER) $(MAKE) --no-print-directory test TEST=predecessor

# HYDRASCALE_CONFORMANCE_DIR is an absolute path. .github/CONTRIBUTING.md says where the data comes from.
CONFORMANCE := $(CARGO_TEST) --lib --no-fail-fast -- --ignored --nocapture conformance::
conformance: setup-build
	@: $${HYDRASCALE_CONFORMANCE_DIR:?must be the folder of the conformance data}
	@$(STAGE) conformance $(CONFORMANCE)
	@$(MAKE) --no-print-directory test TEST=headscale FILTER="golden responses"

run: setup-build build
	@exec $(SERVER) demo

first-run:
	@.ci/first-run $(or $(REVISIONS),$(BASELINE_COMMIT) HEAD)

crash-loop:
	@HYDRASCALE_CRASH_ROUNDS=$(CRASH_ROUNDS) $(MAKE) --no-print-directory test TEST=crash

# ROW="fan-out memory" chooses rows, RESULTS=folder replaces benches/results, and ARGS passes other options
# (`hs-bench --help`). Both versions of the server link the shared RocksDB library of the tests.
BENCH := $(CARGO_TARGET_DIR)/release/hs-bench $(if $(RESULTS),--results $(RESULTS))
bench: setup-build
	@deploy/build/packages namespace etcd perf
	@$(STAGE) derper .ci/tailscale derper
	@$(STAGE) tailscale .ci/tailscale
	@$(STAGE) bench-build $(RELEASE_BUILD) --bin hs-bench --bin hs-load --bin derp-load
	@$(STAGE) predecessor-build .ci/predecessor $(BASELINE_COMMIT) release
	@$(STAGE) bench $(BENCH) $(ROW) $(ARGS) --baseline $(BASELINE_SERVER)-release
	@$(if $(findstring --profile,$(ARGS)),true,$(BENCH) report)

# Release builds link RocksDB statically, compiled from source.
bench-failover bench-snapshot: export ROCKSDB_STATIC = 1

# FILTER="leader kills" chooses scenarios. DATA=/dev/shm puts the replicas' data in memory, which shows
# the cost of faults without the cost of the disk.
bench-failover: setup-build
	@deploy/build/packages namespace etcd
	@$(STAGE) bench-build $(RELEASE_BUILD) --bin hs-failover
	@$(if $(DATA),TMPDIR=$(DATA)) $(STAGE) bench $(CARGO_TARGET_DIR)/release/hs-failover $(if $(FILTER),"$(FILTER)")

bench-snapshot: setup-build
	@deploy/build/packages namespace
	@$(STAGE) bench-build $(RELEASE_BUILD) --bin hs-snapshot
	@$(STAGE) bench $(CARGO_TARGET_DIR)/release/hs-snapshot

# PROFILE=dev measures the build of the tests instead of a release build.
ifeq ($(PROFILE),dev)
PROFILE_BUILD := $(TEST_BUILD)
PROFILE_FOLDER := debug
else ifeq ($(PROFILE),checked)
PROFILE_BUILD := cargo build --locked --workspace --profile checked --test simulation --bin hydrascale
PROFILE_FOLDER := checked
else
PROFILE_BUILD := $(RELEASE_BUILD)
PROFILE_FOLDER := release
bench-logins bench-api: export ROCKSDB_STATIC = 1
endif
bench-logins: setup-build
	@deploy/build/packages namespace haproxy
	@.ci/providers
	@$(STAGE) bench-build $(PROFILE_BUILD) --bin hs-logins
	@ulimit -Sn hard; $(STAGE) bench $(CARGO_TARGET_DIR)/$(PROFILE_FOLDER)/hs-logins

bench-api: setup-build
	@deploy/build/packages namespace
	@$(STAGE) bench-build $(PROFILE_BUILD) --bin hs-api
	@ulimit -Sn hard; $(STAGE) bench $(CARGO_TARGET_DIR)/$(PROFILE_FOLDER)/hs-api

# HYDRASCALE_BIN=file measures that executable, such as a release build.
bench-console:
	@npm install --prefix $(HYDRASCALE_TEST_CACHE)/clients/lighthouse --ignore-scripts --no-audit --no-fund lighthouse@12.8.2
	@$(MAKE) --no-print-directory test TEST=console FILTER=measure

# HYDRASCALE_BIN=file measures that executable, such as a release build.
bench-funnel:
	@$(MAKE) --no-print-directory test TEST=funnel FILTER=measure

bench-policy: setup-build
	@.ci/bench-policy

build: setup-build
	@$(STAGE) build cargo build --locked --workspace --bin hydrascale --features $(TEST_FEATURES)

setup-build:
	@deploy/build/packages build
	@$(STAGE) rocksdb deploy/build/rocksdb
	@deploy/build/console bundle

test-build: setup-build
	@$(STAGE) test-build $(TEST_BUILD)

setup-tools:
	@.ci/tools cargo-deny
