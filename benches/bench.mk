# make bench ROW="small relay" ARGS="--pairs 1"
#
# ROW selects rows, and ARGS passes options; benches/README.md explains both. PROFILE=dev measures the build of the tests,
# and RESULTS=directory replaces the directory `bench` of the cache. HEADSCALE=file names the executable for
# the rows headscale and idle. Errors get no backtraces: in a storm, each refused connection of the load generator would capture one.
# Both versions of the server link the shared RocksDB library of the tests.

BENCH = $(CARGO_TARGET_DIR)/$(PROFILE_DIR)/hs-bench $(if $(RESULTS),--results $(RESULTS))
BENCH_BASELINE_PROFILE = $(if $(filter debug,$(PROFILE_DIR)),dev,release)
BENCH_BASELINE = $(BASELINE_SERVER)$(if $(filter release,$(BENCH_BASELINE_PROFILE)),-release)
BENCH_WITHOUT_BASELINE := burst scale tailnets hostile headscale idle
BENCH_WANTS_BASELINE = $(if $(findstring --sides,$(ARGS)),$(findstring baseline,$(ARGS)),yes)
BENCH_HAS_BASELINE = $(or $(findstring baseline,$(ARGS)),$(if $(ROW),$(filter-out $(BENCH_WITHOUT_BASELINE),$(ROW)),yes))
BENCH_NEEDS_BASELINE = $(and $(BENCH_WANTS_BASELINE),$(BENCH_HAS_BASELINE))

# Tools of the default rows, and of single rows.
BENCH_TOOLS_default := perf etcd derper
BENCH_TOOLS_budget := perf
BENCH_TOOLS_calls := chromium node-packages
BENCH_TOOLS_registrations := etcd
BENCH_TOOLS_idle := etcd
BENCH_TOOLS_relay := derper
BENCH_TOOLS_failover := etcd
BENCH_TOOLS_regions := etcd
BENCH_IS_PROFILED = $(filter --profile,$(ARGS))
BENCH_TOOLS = namespace $(foreach row,$(or $(ROW),default),$(BENCH_TOOLS_$(row))) $(if $(BENCH_IS_PROFILED),perf)

.PHONY: bench
bench: setup-build
# Months of changes or records need an injected clock, so these two rows run without a cluster.
ifeq ($(ROW),history)
	@$(STAGE) bench-build $(PROFILE_BUILD) --bin history-bench
	@$(STAGE) bench $(CARGO_TARGET_DIR)/$(PROFILE_DIR)/history-bench
else ifeq ($(ROW),archive)
	@$(STAGE) bench cargo test --locked $(if $(filter release,$(PROFILE_DIR)),--release) -p hydrascale-archive -- --ignored --nocapture
else
	@$(STAGE) tools .ci/tools $(sort $(BENCH_TOOLS))
	@$(STAGE) bench-build $(PROFILE_BUILD) --bin hs-bench --bin hs-load
	@$(if $(BENCH_NEEDS_BASELINE),$(STAGE) predecessor-build .ci/predecessor $(BASELINE_COMMIT) $(BENCH_BASELINE_PROFILE))
	@RUST_LIB_BACKTRACE=0 $(STAGE) bench $(BENCH) $(ROW) $(ARGS) --baseline $(BENCH_BASELINE) \
	  $(if $(HEADSCALE),--headscale $(HEADSCALE))
	@$(if $(BENCH_IS_PROFILED),,$(BENCH) report)
endif
