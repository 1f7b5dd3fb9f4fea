# Steps of `make test`.

.PHONY: deps format clippy alone unit-build unit deb-check levee-sim unit-paths sim-backups sim-sites sim-fencing

deps: ## Install what tests, demo and benchmarks need (Debian, apt)
	@tools/dev/deps

format:
	$(CARGO) fmt --all --check

clippy: deps
	$(CARGO) clippy --release --workspace --all-targets $(FEATURES) -- -D warnings

# One command each: together they would get each other's features. No other step compiles them without RDMA.
# With the options of `clippy`, cargo reuses its results wherever the features are the same.
alone: ## Check that each of the three programs compiles alone, as `cargo install` compiles it
	$(CARGO) clippy --locked --release -p levee-tools --no-default-features -- -D warnings
	$(CARGO) clippy --locked --release -p levee-metaserver --no-default-features -- -D warnings
	$(CARGO) clippy --locked --release -p levee-dataplane --no-default-features -- -D warnings

unit-build:
	tools/dev/unit build core $(MARKED_TESTS)
	tools/dev/unit build others $(OTHER_TESTS)

unit: $(if $(BUILT),,unit-build) ## The crates' own tests
	MIMALLOC_PURGE_DELAY=-1 tools/dev/unit run core $(MARKED_TESTS)
	tools/dev/unit run others $(OTHER_TESTS)

deb-check: build ## Build it twice, compare, read with lintian, install, upgrade and purge on an overlay
	@packaging/debian/check

sim-sites: levee-sim ## Simulate SEEDS pairs of clusters that replicate under faults, from seed FROM on
	$(SIM) --sites --seeds $(SEEDS) --from $(FROM)

sim-fencing: levee-sim ## Simulate SEEDS shared volumes under preemptions and recoveries, from seed FROM on
	$(SIM) --fencing --seeds $(SEEDS) --from $(FROM)

sim-backups: ## Simulate SEEDS backup repositories under faults, from seed FROM on
	SEEDS=$(SEEDS) FROM=$(FROM) $(CARGO) test --release -p levee-backup --lib -- --nocapture no_complete_backup_is_lost

levee-sim:
	$(CARGO) build --release -q $(MARKED)

unit-paths: $(if $(BUILT),,unit-build)
	@tools/dev/unit paths others $(OTHER_TESTS)

e2e-%: build deps
	tests/e2e/run --only $*
