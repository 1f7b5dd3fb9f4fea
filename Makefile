# What can be done with this tree. `make` alone lists it.

SHELL := /bin/bash
CARGO ?= cargo
TARGET := $(or $(CARGO_TARGET_DIR),target)
BIN := $(TARGET)/release
# With RDMA where its libraries are. Looked at when it is used: `deps` may just have installed them.
FEATURES = $(shell tools/dev/features)
SIM := MIMALLOC_PURGE_DELAY=-1 $(TARGET)/sim/levee-sim
# An interrupted campaign resumes from its record there.
CAMPAIGN = --seeds $(SEEDS) --from $(FROM) --progress $(TARGET)/campaigns

# The ports stay reserved until the recipe's shell ends.
FREE_PORTS := --base-port $$(tests/e2e/framework/reserve-ports $$$$)

# A build would replace the programs under test.
REFUSE_DURING_TESTS = [ ! -e $(TARGET)/test.lock ] || [ "$$LEVEE_LOCKED_TARGET" -ef $(TARGET) ] || \
	flock --shared --nonblock $(TARGET)/test.lock true || { echo 'tests are running in $(TARGET)' >&2; exit 1; }

# SC2034 and SC2154: a file that is sourced has variables of the other's. SC2054: the commas are QEMU's.
SHELLCHECK := shellcheck --severity warning --shell bash --external-sources --source-path SCRIPTDIR --exclude SC2034,SC2154,SC2054

# Parameter of `make e2e`, `make sim`, `make faults`, `make fuzz` and `make bench`: the one test or campaign to run.
# For `make upgrade-test`: scenarios, separated by commas.
# For `make test` and `make test-full`: subjects, separated by commas. A wrong one lists the right ones.
ONLY ?=
# Parameter of `make test-full`: when to skip the steps that an unfinished run has passed: never, unchanged (if the
# sources are) or always.
RESUME ?= unchanged
# Parameters of `make quick`: a crate, such as core, and parts of the names of its tests.
CRATE ?=
FILTER ?=
# Parameters of `make faults`: how many rounds, and the seed that fixes what happens in each.
N ?= 200
SEED ?= 1
# Parameter of `make faults`: kinds of faults, separated by commas; all of them if empty.
KINDS ?=
# Parameters of `make bench`: seconds per run, and whether more queue depths are tried (SWEEP=1).
TIME ?= 5
SWEEP ?=
# Parameter of `make bench`: PEERS=ceph has Ceph take part, whose Debian packages have to be there.
PEERS ?=
# Parameter of `make bench` (3 if empty) and of `make bench-failover` (100): how often it is all done.
ROUNDS ?=
# Parameter of `make bench`: RELEASE=0.4.0 measures the programs of that release, and writes target/bench/0.4.0.json.
RELEASE ?=
# Parameter of `make bench`: a release, or a directory of programs, that takes part in the same rounds; none if empty.
BASELINE ?= $(if $(RELEASE),,$(file <tests/compatibility/releases/previous))
# Parameters of `make bench`: workloads or groups, separated by commas (`levee-bench suite --help` lists them), and
# whether the timeline of failures is measured (TIMELINE=0 skips it).
WORKLOADS ?= default
TIMELINE ?= 1
# Parameter of `make bench-instructions`: how many of the most expensive functions are listed.
FUNCTIONS ?= 0
# Parameters of `make bench-compare`: two results of `make bench`.
OLD ?=
NEW ?= $(TARGET)/bench/latest.json
# Parameter of `make bench-repair`: bytes of the volume.
SIZE ?= 2G
# Parameters of `make sim`: how many seeds, and the first of them.
SEEDS ?= 1000
FROM ?= 0

comma := ,
.DEFAULT_GOAL := help
.PHONY: help help-all build demo quick check test test-full lint e2e sim model mutants faults fuzz bench deb dist docs clean

LIST = sed -n 's/^\([a-z0-9-]*\):.*\#\# \(.*\)/\1|\2/p' $(1) | awk -F '|' '{ printf "  %-$(2)s %s\n", $$1, $$2 }'

help: ## This list; `make help-all` adds single benchmarks, long campaigns and steps
	@echo "Levee: replicated block storage for virtual machines. Targets:"
	@$(call LIST,Makefile,9)

help-all:
	@$(call LIST,$(MAKEFILE_LIST),16)
	@echo "The Makefile describes the parameters."

# Set BUILT=1 to skip the build.
build: ## Build the daemons and the tools (target/release)
	@$(if $(BUILT),,$(REFUSE_DURING_TESTS))
	$(if $(BUILT),,$(CARGO) build --release --workspace --exclude levee-sim $(FEATURES))

# Unoptimized and without RDMA, which makes the build a third as long.
demo: ## Build the programs, kill daemons under a guest that writes, and check every acknowledged byte
	@$(REFUSE_DURING_TESTS)
	@tools/dev/deps demo
	$(CARGO) build --no-default-features -p levee-tools -p levee-metaserver -p levee-dataplane
	tests/e2e/demo/demo --unoptimized

quick: deps-check ## Build and test one crate: CRATE=core, and optionally FILTER=part_of_a_name
	@$(REFUSE_DURING_TESTS)
	@tools/dev/quick '$(CRATE)' $(FILTER)

# If only Rust source has changed, the lints of scripts and dependencies have nothing new to read.
CHANGED = $(shell git diff --name-only --no-renames HEAD; git ls-files --others --exclude-standard)
check: ## Check format and lints, and test the crates that uncommitted changes affect: for use before each commit
	@$(REFUSE_DURING_TESTS)
	@$(MAKE) --no-print-directory $(if $(filter-out %.rs,$(or $(CHANGED),none)),lint,format clippy)
	@tools/dev/test-affected

test: ## What every change must pass: one build, its lints, and a test of each feature
	@tools/dev/test --only '$(ONLY)'

test-full: ## All tests, with the optimized programs; ONLY=SUBJECT selects, and an interrupted run resumes
	@tools/dev/test --full --only '$(ONLY)' --resume '$(RESUME)'

lint: format lint-sources clippy ## Format, lints and the rules for dependencies, warnings being errors

e2e: build deps ## Run the end-to-end tests, or ONLY=NAME
	tests/e2e/run $(if $(ONLY),--only $(ONLY))

sim: sim-$(or $(ONLY),cluster) ## Simulate SEEDS clusters under faults, from seed FROM on; or ONLY=repair, sites, fencing or backups

model: build ## Explore every execution of the protocol within larger bounds than the tests do (tens of minutes)
	$(BIN)/levee-model check --large

mutants: $(if $(BUILT),,unit-build levee-sim) ## Switch every rule off in turn: the simulator, the model or a test has to notice
	$(TARGET)/debug/levee-model mutants
	$(SIM) mutants $$(tools/dev/unit paths | grep -E '/(levee_core|replication|state)-' | tac)

faults: $(or $(ONLY),daemons)-faults ## Do N rounds of faults to a cluster under verified load, or run the campaign ONLY=NAME

fuzz: $(addprefix fuzz-,$(or $(ONLY),ports api)) ## Send random and mutated messages to the daemons' ports and to the API, or ONLY=ports or api

bench: $(addprefix bench-,$(or $(ONLY),suite $(if $(filter default,$(WORKLOADS)),host))) ## Compare with the raw disk and qemu-storage-daemon, or run the benchmark ONLY=NAME

deb: build ## Make the Debian package out of them (target/deb)
	@packaging/debian/build

dist: build ## Make that package with a faster storage daemon: LTO and profile-guided optimization (target/dist)
	@packaging/dist/build

docs: ## Render the documentation as a site that works offline (target/docs/site)
	RUSTDOCFLAGS="--cap-lints allow" $(CARGO) doc --release --workspace --no-deps --quiet $(FEATURES)
	@tools/dev/docs

clean: ## Remove everything built, downloaded or left by a failed run
	@$(REFUSE_DURING_TESTS)
	$(CARGO) clean

include tools/dev/targets.mk tests/targets.mk perf/targets.mk
