# One target for each benchmark. `make bench ONLY=NAME` runs bench-NAME.

.PHONY: bench-suite bench-migrate bench-containers bench-export bench-rdma bench-guest bench-compare \
	bench-repair bench-failover bench-many bench-moves bench-snapshots bench-upkeep bench-qos bench-security \
	bench-backup bench-idle bench-index bench-api bench-memory bench-instructions bench-start bench-erasure \
	bench-packs bench-pebibyte bench-replication bench-hostile bench-iscsi bench-host bench-fio bench-xts bench-aged \
	bench-hung

USUAL_SYSTEMS := raw,raw-dsync,raw-3,raw-log,qsd,qsd-null,levee

# If the release cannot be built, as in a shallow clone, the suite runs without it.
BASELINE_OPTION = $(if $(findstring /,$(BASELINE)),--baseline $(BASELINE), \
	$$(dir=$$(tools/dev/build-release $(BASELINE)) && echo --baseline $$dir))

bench-suite: build deps ## Compare with the raw disk and qemu-storage-daemon: ROUNDS rounds, TIME seconds per run; makes a report
	$(if $(RELEASE),LEVEE_PROGRAMS=$$(tools/dev/build-release $(RELEASE)) && export LEVEE_PROGRAMS \
		LEVEE_PROGRAMS_COMMIT=$$(cut -c -12 tests/compatibility/releases/$(RELEASE)/commit) &&) \
	$(BIN)/levee-bench suite --time $(TIME) --rounds $(or $(ROUNDS),3) $(if $(SWEEP),--sweep) \
		--workloads $(WORKLOADS) $(if $(filter 0,$(TIMELINE)),--no-timeline) $(if $(BASELINE),$(BASELINE_OPTION)) \
		$(if $(PEERS),--systems $(USUAL_SYSTEMS)$(comma)$(PEERS)) \
		--dir $(TARGET)/bench --out $(TARGET)/bench/$(or $(RELEASE),latest).json

bench-host: build ## Measure neighbours and kinds of volumes (6 GiB in /dev/shm); PARTS=builds compares with BASELINE
	$(BIN)/levee-bench host $(if $(PARTS),--parts $(PARTS)) $(if $(findstring builds,$(PARTS)),$(BASELINE_OPTION)) \
		--rounds $(or $(ROUNDS),5) --out $(TARGET)/bench/host.json

bench-fio: build deps ## Run the jobs of perf/fio with fio on a volume's socket, TIME seconds each (builds fio once)
	@perf/scripts/bench-fio --time $(TIME)

bench-memory: build deps ## Compare one daemon on a disk in memory with qemu-storage-daemon's null device (4 GiB in /dev/shm)
	$(BIN)/levee-bench suite --workloads memory --time $(TIME) --rounds $(or $(ROUNDS),3) \
		--dir $(TARGET)/bench --out $(TARGET)/bench/memory/latest.json

bench-instructions: build deps ## Count instructions per request by layer, under callgrind; FUNCTIONS=N lists the top N
	$(BIN)/levee-bench instructions --functions $(FUNCTIONS) --dir $(TARGET)/bench --out $(TARGET)/bench/instructions.json

bench-erasure: deps ## Compare the erasure code's rates and output with those of ISA-L
	$(CARGO) run --release -p levee-erasure --example erasure_bench

bench-xts: deps ## Compare the rate of the volumes' encryption with that of OpenSSL
	$(CARGO) build --release -p levee-xts -p levee-features --example xts_bench
	$(BIN)/examples/xts_bench

bench-packs: build ## Compare packed volumes with plain ones (root); PARTS=space,reads selects parts, IMAGE=FILE adds a raw image
	$(BIN)/levee-bench packs $(if $(PARTS),--parts $(PARTS)) $(if $(IMAGE),--image $(IMAGE)) \
		$(if $(ROUNDS),--rounds $(ROUNDS)) --dir $(TARGET)/bench --out $(TARGET)/bench/packs.json

bench-migrate: build deps ## Measure the pause that Levee adds to ROUNDS live migrations (20)
	tests/e2e/migration/migrate-test --bench $(or $(ROUNDS),20)

bench-containers: build deps ## Start N containers from a cached image; compare with pulling it from a local registry
	CONTAINERS=$(N) tests/e2e/containers/containers-test bench

bench-export: build deps ## Compare reads through every kind of export with those from the vhost-user socket
	tests/e2e/exports/nbd-test --bench
	tests/e2e/exports/map-test --bench loop
	tests/e2e/exports/guest-map --bench ublk nbd loop

bench-iscsi: build deps ## Compare the iSCSI target with tgt, and confirmed reads with plain ones (root, tgt)
	@perf/scripts/bench-iscsi

bench-rdma: build deps ## Compare links over RDMA with TCP and perftest, and count their verbs, on a device that a guest's kernel plays
	$(CARGO) build --release -p levee-rdma -p levee-features --example link_bench
	tests/e2e/rdma/guest-rdma --bench $(BIN)/examples/link_bench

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

bench-pebibyte: build ## Measure a meta server with 16 million chunks (6 GiB of memory)
	$(BIN)/levee-bench pebibyte --dir $(TARGET)/bench --out $(TARGET)/bench/pebibyte.json

bench-replication: build ## Measure replication between two clusters, with campaigns of ROUNDS faults (100); PARTS=load,moves selects parts
	$(BIN)/levee-bench replication $(if $(PARTS),--parts $(PARTS)) $(if $(ROUNDS),--rounds $(ROUNDS)) \
		--dir $(TARGET)/bench --out $(TARGET)/bench/replication.json

bench-moves: build ## Fill a new node, empty another and take a disk out beside verified load
	$(BIN)/levee-bench moves --dir $(TARGET)/bench --out $(TARGET)/bench/moves.json

bench-snapshots: build ## Measure what snapshots and clones take, and what they cost guests
	$(BIN)/levee-bench snapshots --dir $(TARGET)/bench --out $(TARGET)/bench/snapshots.json

bench-upkeep: build ## Measure what guests notice of scrubbing, snapshots and compaction
	$(BIN)/levee-bench upkeep --dir $(TARGET)/bench --out $(TARGET)/bench/upkeep.json

bench-qos: build ## Measure how exactly I/O limits and weights hold, and what they cost other volumes
	$(BIN)/levee-bench qos --dir $(TARGET)/bench --out $(TARGET)/bench/qos.json

bench-hostile: build ## Check that a hostile front end slows the other volumes of its core at most four times (p99)
	$(BIN)/levee-fuzz front-end --max-slowdown 4 --seed $(SEED) --dir $(TARGET)/bench/hostile $(FREE_PORTS)

bench-security: build ## Compare open, authenticated and encrypted clusters: guests' I/O, and requests to the API
	$(BIN)/levee-bench security $(if $(ROUNDS),--rounds $(ROUNDS)) --dir $(TARGET)/bench \
		--out $(TARGET)/bench/security.json

bench-backup: build deps ## Measure incremental backups and instant restores against an S3 server (builds s3s-fs once)
	@ROUNDS=$(ROUNDS) perf/scripts/bench-backup

bench-idle: build deps ## Measure what idle volumes cost, and how long the first read after a pause takes
	@perf/scripts/bench-idle

bench-index: build ## Measure the memory of a daemon with 200 GiB of random 4 KiB writes, and its restart (root, 12 GiB of memory)
	@perf/scripts/bench-index

bench-aged: build ## Measure what requests cost on full and on large disks (root, 12 GiB of memory); PARTS=full selects one
	@PARTS=$(PARTS) perf/scripts/bench-aged

bench-hung: build deps ## Measure the pauses of guests while one of four disks hangs for five minutes (root); PARTS=file selects one kind
	@PARTS=$(PARTS) perf/scripts/bench-hung

bench-start: build deps ## Measure how soon a daemon with eight slow disks of 20 TB serves after a start (root, nbdkit)
	@perf/scripts/bench-start

bench-api: build ## Measure how many volumes a second a meta server creates, one by one and in batches
	$(BIN)/levee-bench api --dir $(TARGET)/bench --out $(TARGET)/bench/api.json
