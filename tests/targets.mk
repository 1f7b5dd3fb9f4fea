# Long campaigns. `make faults ONLY=NAME` runs NAME-faults, and `make fuzz ONLY=NAME` runs fuzz-NAME.

.PHONY: soak upgrade-test install-test fuzz-api fuzz-ports daemons-faults backup-faults failover-faults migrate-faults \
	libvirt-faults csi-faults cinder-faults export-faults postgresql-faults rocksdb-faults iscsi-faults multipath-faults \
	two-hosts-faults csi-short csi-page guest-uefi

daemons-faults: build deps ## Do N rounds of faults to a cluster under verified load; SEED repeats them, KINDS chooses
	$(BIN)/levee-faults --rounds $(N) --seed $(SEED) $(if $(KINDS),--kinds $(KINDS)) --nodes 5 --cores 2 --dir $(TARGET)/faults \
		$(FREE_PORTS)
	$(if $(KINDS),,$(BIN)/levee-faults --rounds $$((1 + $(N) / 10)) --seed $(SEED) --loop-devices --cores 2 \
		--dir $(TARGET)/faults-devices $(FREE_PORTS))

soak: build ## Load a nearly full cluster for half an hour: no eviction, no stall
	$(BIN)/levee-bench soak --dir $(TARGET)/bench --out $(TARGET)/bench/soak.json $(FREE_PORTS)

upgrade-test: build deps ## Upgrade clusters of the previous release under verified load (builds it once); ONLY chooses scenarios
	tests/e2e/upgrade/upgrade-test $(subst $(comma), ,$(ONLY))

install-test: build deps ## Install the last commit with cargo, as the README says, and use it under verified load
	INSTALL_FROM_GIT=1 tests/e2e/run --only install

fuzz-api: build deps ## Ask a meta server all that its OpenAPI description allows, and use a generated client (5 minutes)
	EXAMPLES=200 tests/e2e/api/fuzz-api 300

fuzz-ports: build deps ## Send random and mutated messages to the daemons' ports for a minute, all at once; SEED chooses them
	tests/e2e/run --only fuzz-ports

backup-faults: build deps ## Make backups while everything that they need is killed: ROUNDS, 100 if nothing else is said
	tests/e2e/backup/demo-backup $(or $(ROUNDS),100)

failover-faults: build deps ## Kill and freeze nodes ROUNDS times (50) under clients that follow their volumes (root)
	tests/e2e/failover/failover-test $(or $(ROUNDS),50)

two-hosts-faults: build deps ## Kill or cut off one of two hosts or their witness ROUNDS times (20) under verifying guests (root)
	ROUNDS=$(or $(ROUNDS),20) tests/e2e/run --only two-hosts

migrate-faults: build deps ## Migrate a verifying guest ROUNDS times (50) while daemons, QEMUs and the leader are killed
	tests/e2e/migration/migrate-test $(or $(ROUNDS),50)

libvirt-faults: build deps ## Migrate a busy guest between two libvirt daemons, there and back ROUNDS times (10), then with faults
	ROUNDS=$(or $(ROUNDS),10) PAUSE=0 tests/e2e/integrations/libvirt-test

csi-faults: build deps ## Kill the CSI driver in the middle of its calls, and the daemons, ROUNDS times (20)
	KILLS=$(or $(ROUNDS),20) tests/e2e/integrations/csi-test -k Faults

cinder-faults: build deps ## Walk through Cinder ROUNDS times (3) while daemons are killed; then failing hosts, and cinderlib
	KILL_EVERY=3 tests/e2e/integrations/cinder-test $$(yes test_walk | head -n $(or $(ROUNDS),3)) test_hosts test_cinderlib

export-faults: build deps ## Verify I/O through every kind of export while its storage daemon is killed ROUNDS times (20)
	KILLS=$(or $(ROUNDS),20) tests/e2e/exports/nbd-test
	KILLS=$(or $(ROUNDS),20) tests/e2e/exports/map-test loop
	KILLS=$(or $(ROUNDS),20) tests/e2e/exports/guest-map ublk nbd
	KILLS=$(or $(ROUNDS),20) tests/e2e/exports/guest-map --restarts ublk nbd
	tests/e2e/exports/guest-map --outage ublk nbd loop
	tests/e2e/exports/guest-fstab

postgresql-faults: build deps ## Promote the second site by force ROUNDS times (5) under PostgreSQL and pgbench (root)
	ROUNDS=$(or $(ROUNDS),5) tests/e2e/run --only postgresql

rocksdb-faults: build deps ## Kill the host of a RocksDB with synchronous writes ROUNDS times (20), then split it (root)
	ROUNDS=$(or $(ROUNDS),20) tests/e2e/run --only rocksdb

iscsi-faults: build deps ## Kill targets and nodes ROUNDS times (50) under an iSCSI guest: no pause over 10 s (root)
	ROUNDS=$(or $(ROUNDS),50) MAX_PAUSE_S=10 tests/e2e/run --only iscsi-kills

multipath-faults: build deps ## Cut off, freeze and kill the target of a multipath guest ROUNDS times (10): no pause over 30 s (root)
	ROUNDS=$(or $(ROUNDS),10) MAX_PAUSE_S=30 tests/e2e/run --only iscsi-multipath

# The end-to-end tests that the manual names.
csi-short: TEST = csi
csi-page: TEST = kubernetes
guest-uefi: TEST = uefi
csi-short csi-page guest-uefi: build deps
	tests/e2e/run --only $(TEST)
