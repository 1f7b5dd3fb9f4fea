# Long campaigns, and other names of the end-to-end tests.

.PHONY: kill soak upgrade-test install-test fuzz-api backup-faults failover-faults migrate-faults libvirt-test csi-faults \
	cinder-faults export-faults faults-short images-short backup-short nbd-short map-short failover-short \
	migrate-short libvirt-short containers-short proxmox-test ansible-test terraform-test csi-short csi-page \
	cinder-short fuzz-short fuzz-ports dashboard-test guest-short guest-uefi guest-rdma walk guide-test \
	postgresql-faults rocksdb-faults iscsi-faults multipath-faults

kill: build ## Like `faults`, but daemons are only killed or halted
	$(BIN)/levee-faults --rounds $(N) --seed $(SEED) --kinds kill,all-killed,meta,two --dir $(TARGET)/kill \
		$(FREE_PORTS)

soak: build ## Load a nearly full cluster for half an hour: no eviction, no stall
	$(BIN)/levee-bench soak --dir $(TARGET)/bench --out $(TARGET)/bench/soak.json $(FREE_PORTS)

upgrade-test: build deps ## Upgrade clusters of each release under verified load (builds the releases once); SCENARIOS chooses
	tests/e2e/upgrade/upgrade-test $(SCENARIOS)

install-test: build deps ## Install the last commit with cargo, as the README says, and use it under verified load
	INSTALL_FROM_GIT=1 tests/e2e/run --only install

fuzz-api: build deps ## Ask a meta server all that its OpenAPI description allows, and use a generated client (5 minutes)
	EXAMPLES=200 tests/e2e/api/fuzz-api 300

backup-faults: build deps ## Make backups while everything that they need is killed: ROUNDS, 100 if nothing else is said
	tests/e2e/backup/demo-backup $(or $(ROUNDS),100)

failover-faults: build deps ## Kill and freeze nodes ROUNDS times (50) under clients that follow their volumes (root)
	tests/e2e/failover/failover-test $(or $(ROUNDS),50)

migrate-faults: build deps ## Migrate a verifying guest ROUNDS times (50) while daemons, QEMUs and the leader are killed
	tests/e2e/migration/migrate-test $(or $(ROUNDS),50)

libvirt-test: build deps ## Migrate a busy guest between two libvirt daemons, there and back ROUNDS times (10), then with faults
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

faults-short: e2e-faults
images-short: e2e-images
backup-short: e2e-backup
nbd-short: e2e-nbd
map-short: e2e-map
failover-short: e2e-failover
migrate-short: e2e-migration
libvirt-short: e2e-libvirt ## Follow the page on libvirt, with two libvirt daemons
containers-short: e2e-containers
proxmox-test: e2e-proxmox ## Test the Proxmox VE plugin with a real cluster and QEMU, and stand-ins for Proxmox VE
ansible-test: e2e-ansible ## Test the Ansible collection against a real cluster
terraform-test: e2e-terraform ## Test the Terraform provider with OpenTofu against a real cluster
csi-short: e2e-csi ## Test the CSI driver against a real cluster
csi-page: e2e-kubernetes ## Follow the page on Kubernetes, with Helm and a real API server
cinder-short: e2e-cinder
fuzz-short: e2e-api
fuzz-ports: e2e-fuzz-ports ## Send random and mutated messages to the daemons' ports for a minute, all at once; SEED chooses them
dashboard-test: e2e-dashboard ## Look at the dashboard of a small cluster with a headless browser
guest-short: e2e-demo
guest-uefi: e2e-uefi ## Boot a UEFI guest, with a kernel of 32 MiB, from a volume
guest-rdma: e2e-rdma ## Run the links' tests and a cluster over RDMA, on a device that a guest's kernel plays
walk: e2e-walk ## Take a cluster of five hosts through an operator's life; what is said of it has to be true
guide-test: e2e-manual ## Run every command of the quick start and the operations guide on simulated hosts
