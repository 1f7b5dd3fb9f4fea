# What can be done with this tree. `make` alone lists it.

SHELL := /bin/bash
CARGO ?= cargo
TARGET := $(or $(CARGO_TARGET_DIR),target)
BIN := $(TARGET)/release
# With RDMA where its libraries are. Looked at when it is used: `deps` may just have installed them.
FEATURES = $(shell tools/dev/features)
# The simulator and the core with what it looks for in the code: see dataplane/core/src/probe.rs. Always both, so that they
# are built once.
MARKED := -p levee-core -p levee-sim --features levee-core/mutants,levee-sim/mutants
# Examples are none: `lint` looks at them.
MARKED_TESTS := $(MARKED) --lib --bins --tests
SIM := MIMALLOC_PURGE_DELAY=-1 $(BIN)/levee-sim
OTHER_TESTS = --workspace --exclude levee-core --exclude levee-sim $(FEATURES)

# SC2034 and SC2154: a file that is sourced has variables of the other's. SC2054: the commas are QEMU's.
SHELLCHECK := shellcheck --severity warning --shell bash --external-sources --source-path SCRIPTDIR --exclude SC2034,SC2154,SC2054

# Parameters of `make faults` and `make kill`: how many rounds, and the seed that fixes what happens in each.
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
# Parameter of `make bench`: RELEASE=0.2.0 measures the programs of that release, and writes target/bench/0.2.0.json.
RELEASE ?=
# Parameter of `make upgrade-test`: the scenarios, separated by spaces; all of them if empty.
SCENARIOS ?=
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
.PHONY: proxmox-test ansible-test terraform-test help build deb deb-check docs deps test lint format unit-build unit faults-short guest-short guest-uefi guest-rdma images-short backup-short backup-faults nbd-short map-short cinder-short cinder-faults libvirt-short libvirt-test failover-short failover-faults migrate-short migrate-faults bench-migrate export-faults bench-export walk guide-test fuzz-api fuzz-short fuzz-ports dashboard-test demo faults kill bench bench-guest bench-compare bench-repair bench-snapshots bench-upkeep bench-qos bench-security bench-backup bench-api bench-idle bench-index bench-failover bench-many bench-moves bench-rdma levee-sim sim model mutants clean containers-short bench-containers csi-short csi-page csi-faults

help: ## This list
	@echo "Levee: replicated block storage for virtual machines. Targets:"
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/  \1|\2/p' $(MAKEFILE_LIST) | while IFS='|' read -r name what; do \
		printf '  %-12s %s\n' "$$name" "$$what"; done
	@echo "Parameters: faults and kill N=$(N) SEED=$(SEED), faults KINDS=$(KINDS), bench TIME=$(TIME) ROUNDS=3 SWEEP=, bench-repair SIZE=$(SIZE)"

# BUILT: it was just done.
build: ## Build the daemons and the tools (target/release)
	$(if $(BUILT),,$(CARGO) build --release --workspace --exclude levee-sim $(FEATURES))

deb: build ## Make the Debian package out of them (target/deb)
	@packaging/debian/build

deb-check: build ## Build it twice, compare, read with lintian, install, upgrade and purge on an overlay
	@packaging/debian/check

docs: build ## Render the documentation as a site that works offline (target/docs/site)
	RUSTDOCFLAGS="--cap-lints allow" $(CARGO) doc --release --workspace --no-deps --quiet $(FEATURES)
	@tools/dev/docs

deps: ## Install what tests, demo and benchmarks need (Debian, apt)
	@tools/dev/deps

test: ## Everything a change must pass: format, lints, tests, a few faults, a short guest round
	@tools/dev/test

format:
	$(CARGO) fmt --all --check

lint: format deps ## Format, lints and the rules for dependencies, warnings being errors
	@$(SHELLCHECK) $$(git grep --untracked -l '^#!/bin/bash' -- ':!*.rs' ':!*.md' ':!*.py') \
		$$(git ls-files -co --exclude-standard '*.sh' ':!*/guest.d/*') tools/integrations/cinder/tests/host
	@tools/dev/lint-python
	@tools/dev/deny
	$(CARGO) clippy --release --workspace --all-targets $(FEATURES) -- -D warnings

unit-build:
	tools/dev/unit build core $(MARKED_TESTS)
	tools/dev/unit build others $(OTHER_TESTS)

unit: $(if $(BUILT),,unit-build) ## The crates' own tests
	MIMALLOC_PURGE_DELAY=-1 tools/dev/unit run core $(MARKED_TESTS)
	tools/dev/unit run others $(OTHER_TESTS)

# The seed is one whose few rounds have kills, all daemons killed, a cut, rot, bad sectors, slow disks, disks that exchange their
# names and a second daemon: a test says so.
faults-short: build deps
	$(BIN)/levee-faults --rounds 9 --seed 5852 --dir $(TARGET)/faults-short --base-port 18500 >/dev/null

images-short: build deps
	tests/e2e/images/demo-images

backup-short: build deps
	tests/e2e/backup/demo-backup
	SERVER=s3s-fs STORE_PROFILE=dev tests/e2e/backup/demo-backup

backup-faults: build deps ## Make backups while everything that they need is killed: ROUNDS, 100 if nothing else is said
	tests/e2e/backup/demo-backup $(or $(ROUNDS),100)

nbd-short: build deps
	tests/e2e/exports/nbd-test

map-short: build deps
	tests/e2e/exports/map-test loop

failover-short: build deps
	tests/e2e/failover/failover-test
	tests/e2e/failover/failover-local

failover-faults: build deps ## Kill and freeze nodes ROUNDS times (50) under clients that follow their volumes (root)
	tests/e2e/failover/failover-test $(or $(ROUNDS),50)

migrate-short: build deps
	tests/e2e/migration/migrate-test

migrate-faults: build deps ## Migrate a verifying guest ROUNDS times (50) while daemons, QEMUs and the leader are killed
	tests/e2e/migration/migrate-test $(or $(ROUNDS),50)

bench-migrate: build deps ## Measure the pause that Levee adds to ROUNDS live migrations (20)
	tests/e2e/migration/migrate-test --bench $(or $(ROUNDS),20)

libvirt-short: build deps ## Follow the page on libvirt, with two libvirt daemons
	tests/e2e/integrations/libvirt-test

libvirt-test: build deps ## Migrate a busy guest between two libvirt daemons, there and back ROUNDS times (10), then with faults
	ROUNDS=$(or $(ROUNDS),10) PAUSE=0 tests/e2e/integrations/libvirt-test

containers-short: build deps
	tests/e2e/containers/containers-test

bench-containers: build deps ## Start N containers from a cached image; compare with pulling it from a local registry
	CONTAINERS=$(N) tests/e2e/containers/containers-test bench

proxmox-test: build deps ## Test the Proxmox VE plugin with a real cluster and QEMU, and stand-ins for Proxmox VE
	tests/e2e/integrations/proxmox-test

ansible-test: build deps ## Test the Ansible collection against a real cluster
	tests/e2e/integrations/ansible-test

terraform-test: build deps ## Test the Terraform provider with OpenTofu against a real cluster
	tests/e2e/integrations/terraform-test

csi-short: build deps ## Test the CSI driver against a real cluster
	tests/e2e/integrations/csi-test

csi-page: build deps ## Follow the page on Kubernetes, with Helm and a real API server
	tests/e2e/integrations/csi-test page

csi-faults: build deps ## Kill the CSI driver in the middle of its calls, and the daemons, ROUNDS times (20)
	KILLS=$(or $(ROUNDS),20) tests/e2e/integrations/csi-test -k Faults

cinder-short: build deps
	tests/e2e/integrations/cinder-test

cinder-faults: build deps ## Walk through Cinder ROUNDS times (3) while daemons are killed; then failing hosts, and cinderlib
	KILL_EVERY=3 tests/e2e/integrations/cinder-test $$(yes test_walk | head -n $(or $(ROUNDS),3)) test_hosts test_cinderlib

export-faults: build deps ## Verify I/O through every kind of export while its storage daemon is killed ROUNDS times (20)
	KILLS=$(or $(ROUNDS),20) tests/e2e/exports/nbd-test
	KILLS=$(or $(ROUNDS),20) tests/e2e/exports/map-test loop
	KILLS=$(or $(ROUNDS),20) tests/e2e/exports/guest-map ublk nbd
	tests/e2e/exports/guest-map --outage ublk nbd loop
	tests/e2e/exports/guest-fstab

bench-export: build deps ## Compare reads through every kind of export with those from the vhost-user socket
	tests/e2e/exports/nbd-test --bench
	tests/e2e/exports/map-test --bench loop
	tests/e2e/exports/guest-map --bench ublk nbd loop

fuzz-api: build deps ## Ask a meta server all that its OpenAPI description allows, and use a generated client (5 minutes)
	EXAMPLES=200 tests/e2e/api/fuzz-api 300

fuzz-short: build deps
	tests/e2e/api/fuzz-api 30

fuzz-ports: build ## Send random and mutated messages to the daemons' ports for a minute, all at once; SEED chooses them
	@base=18600; runs=; failed=0; for port in link admin raft front-end "strangers --time 24"; do \
		$(BIN)/levee-fuzz $$port --seed $(SEED) --dir $(TARGET)/fuzz-$${port%% *} --base-port $$base >/dev/null & \
		runs="$$runs $$!"; base=$$((base + 200)); done; \
	for run in $$runs; do wait $$run || failed=1; done; exit $$failed

dashboard-test: build deps ## Look at the dashboard of a small cluster with a headless browser
	tests/e2e/dashboard/dashboard-test

guest-short: build deps
	tests/e2e/demo/demo --quick

guest-uefi: build deps ## Boot a UEFI guest, with a kernel of 32 MiB, from a volume
	tests/e2e/uefi/guest-uefi

guest-rdma: build deps $(if $(BUILT),,unit-build) ## Run the links' tests and a cluster over RDMA, on a device that a guest's kernel plays
	tests/e2e/rdma/guest-rdma $$(tools/dev/unit paths others $(OTHER_TESTS) | grep /links-)

bench-rdma: build deps ## Compare links over RDMA with perftest, on a device that a guest's kernel plays
	$(CARGO) build --release -p levee-rdma --example link_bench
	tests/e2e/rdma/guest-rdma --bench $(BIN)/examples/link_bench

walk: build deps ## Take a cluster of five hosts through an operator's life; what is said of it has to be true
	tests/e2e/lifecycle/walk

guide-test: build deps ## Run every command of the quick start and the operations guide on simulated hosts
	tests/e2e/manual/guide-test

# Only the programs that it runs, but as `build` would make them: what is built here is not built again there.
demo: ## Build the programs, kill daemons under a guest that writes, and check every acknowledged byte
	@tools/dev/deps demo
	$(CARGO) build --release --workspace --exclude levee-sim --bin levee --bin levee-metad --bin levee-stored $(FEATURES)
	tests/e2e/demo/demo

faults: build deps ## Do N rounds of faults to a cluster under verified load; SEED repeats them, KINDS chooses
	$(BIN)/levee-faults --rounds $(N) --seed $(SEED) $(if $(KINDS),--kinds $(KINDS)) --nodes 5 --dir $(TARGET)/faults

.PHONY: upgrade-test
upgrade-test: build deps ## Upgrade clusters of each release under verified load (builds the releases once); SCENARIOS chooses
	tests/e2e/upgrade/upgrade-test $(SCENARIOS)

kill: build ## The same, but daemons are only killed or halted
	$(BIN)/levee-faults --rounds $(N) --seed $(SEED) --kinds kill,all-killed,meta,two --dir $(TARGET)/kill

levee-sim:
	$(CARGO) build --release -q $(MARKED)

sim: levee-sim ## Simulate SEEDS clusters under faults, from seed FROM on
	$(SIM) --seeds $(SEEDS) --from $(FROM)

model: build ## Explore every execution of the protocol within larger bounds than `make test` does (tens of minutes)
	$(BIN)/levee-model check --large

mutants: build $(if $(BUILT),,unit-build) ## Switch every rule off in turn: the simulator, the model or a test has to notice
	$(BIN)/levee-model mutants
	$(SIM) mutants $$(tools/dev/unit paths core $(MARKED_TESTS) | grep -E '/(levee_core|replication)-' | tac)

bench: build deps ## Compare with the raw disk and qemu-storage-daemon: ROUNDS rounds, TIME seconds per run; makes a report
	$(if $(RELEASE),LEVEE_PROGRAMS=$$(tools/dev/build-release $(RELEASE)) && export LEVEE_PROGRAMS \
		LEVEE_PROGRAMS_COMMIT=$$(cut -c -12 tests/compatibility/releases/$(RELEASE)/commit) &&) \
	$(BIN)/levee-bench suite --time $(TIME) --rounds $(or $(ROUNDS),3) $(if $(SWEEP),--sweep) \
		$(if $(PEERS),--systems raw$(comma)raw-dsync$(comma)raw-3$(comma)qsd$(comma)levee$(comma)$(PEERS)) \
		--dir $(TARGET)/bench --out $(TARGET)/bench/$(or $(RELEASE),latest).json

bench-guest: build deps ## Let a guest compare a volume with a plain virtio disk: ROUNDS rounds, TIME seconds per run
	@perf/scripts/bench-guest --time $(TIME) --rounds $(or $(ROUNDS),3)

bench-compare: build ## Tell what got slower or faster between two results of `make bench`: OLD=FILE, and NEW or the latest
	$(if $(OLD),,$(error OLD=FILE is missing: an earlier result of `make bench`, such as one in perf/results))
	$(BIN)/levee-bench compare $(OLD) $(NEW)

bench-repair: build ## Compare repair of a volume of SIZE with copying files, and guests' latency with and without it
	$(BIN)/levee-bench repair --size $(SIZE) --dir $(TARGET)/bench --out $(TARGET)/bench/repair.json

bench-failover: build ## Take the meta servers' leader away ROUNDS times under load, and measure how long changes wait
	$(BIN)/levee-bench failover --rounds $(or $(ROUNDS),100) --dir $(TARGET)/bench --out $(TARGET)/bench/failover.json

bench-many: build ## Pretend clusters of up to 300 nodes and 10,000 volumes: what does each cost the meta servers?
	$(BIN)/levee-bench many --dir $(TARGET)/bench --out $(TARGET)/bench/many.json

bench-moves: build ## Fill a new node, empty another and take a disk out beside verified load
	$(BIN)/levee-bench moves --dir $(TARGET)/bench --out $(TARGET)/bench/moves.json

bench-snapshots: build ## Measure what snapshots and clones take, and what they cost guests
	$(BIN)/levee-bench snapshots --dir $(TARGET)/bench --out $(TARGET)/bench/snapshots.json

bench-upkeep: build ## Measure what guests notice of scrubbing, snapshots and compaction
	$(BIN)/levee-bench upkeep --dir $(TARGET)/bench --out $(TARGET)/bench/upkeep.json

.PHONY: soak
soak: build ## Load a nearly full cluster for half an hour: no eviction, no stall
	$(BIN)/levee-bench soak --dir $(TARGET)/bench --out $(TARGET)/bench/soak.json

bench-qos: build ## Measure how exactly I/O limits and weights hold, and what they cost other volumes
	$(BIN)/levee-bench qos --dir $(TARGET)/bench --out $(TARGET)/bench/qos.json

bench-security: build ## Compare open, authenticated and encrypted clusters: guests' I/O, and requests to the API
	$(BIN)/levee-bench security $(if $(ROUNDS),--rounds $(ROUNDS)) --dir $(TARGET)/bench \
		--out $(TARGET)/bench/security.json

bench-backup: build deps ## Measure incremental backups and instant restores against an S3 server (builds s3s-fs once)
	@ROUNDS=$(ROUNDS) perf/scripts/bench-backup

bench-idle: build deps ## Measure what idle volumes cost, and how long the first read after a pause takes
	@perf/scripts/bench-idle

bench-index: build ## Measure the memory of a daemon with 200 GiB of random 4 KiB writes, and its restart (root, 12 GiB of memory)
	@perf/scripts/bench-index

bench-api: build ## Measure how many volumes a second a meta server creates, one by one and in batches
	$(BIN)/levee-bench api --dir $(TARGET)/bench --out $(TARGET)/bench/api.json

clean: ## Remove everything built, downloaded or left by a failed run
	$(CARGO) clean
