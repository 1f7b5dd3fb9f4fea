# Steps of `make test` and `make test-full`.

.PHONY: deps deps-check deps-test format clippy lint-sources runner-test alone unit-build unit deb-check levee-sim \
	guest-image unit-paths sim-backups sim-sites sim-fencing sim-repair sim-profile

deps: ## Install what tests, demo and benchmarks need (Debian, apt)
	@tools/dev/deps

deps-check deps-test: deps-%:
	@tools/dev/deps $*

guest-image:
	@tests/e2e/framework/guest/guest-image

format:
	$(CARGO) fmt --all --check

clippy: unit-build

lint-sources: deps-check
	@$(SHELLCHECK) $$(git grep --untracked -l '^#!/bin/bash' -- ':!*.rs' ':!*.md' ':!*.py') \
		$$(git ls-files -co --exclude-standard '*.sh' ':!*/guest.d/*') tools/integrations/cinder/tests/host
	@tools/dev/lint-python
	@tools/dev/deny
	@tools/dev/check-features

runner-test:
	PYTHONPATH=$(CURDIR)/tools/dev/tiers python3 -B -m unittest discover --start-directory tools/dev/tiers/tests

# One command each: together they would get each other's features. No other step compiles them without RDMA.
alone: ## Check that each of the three programs compiles alone, as `cargo install` compiles it
	$(CARGO) clippy --locked -p levee-tools --no-default-features -- -D warnings
	$(CARGO) clippy --locked -p levee-metaserver --no-default-features -- -D warnings
	$(CARGO) clippy --locked -p levee-dataplane --no-default-features -- -D warnings

unit-build: deps-check
	@$(REFUSE_DURING_TESTS)
	@tools/dev/unit build

unit: deps build $(if $(BUILT),,unit-build) ## All of the crates' own tests, with the optimized programs
	LEVEE_PROGRAMS=$(abspath $(BIN)) tools/dev/unit run

deb-check: build ## Build it twice, compare, read with lintian, install, upgrade and purge on an overlay
	@packaging/debian/check

sim-sites: levee-sim ## Simulate SEEDS pairs of clusters that replicate under faults, from seed FROM on
	$(SIM) --sites $(CAMPAIGN)

sim-fencing: levee-sim ## Simulate SEEDS shared volumes under preemptions and recoveries, from seed FROM on
	$(SIM) --fencing $(CAMPAIGN)

sim-repair: levee-sim ## Simulate SEEDS clusters whose leader repairs detached volumes, from seed FROM on
	$(SIM) --repair $(CAMPAIGN)

sim-backups: ## Simulate SEEDS backup repositories under faults, from seed FROM on
	SEEDS=$(SEEDS) FROM=$(FROM) LEVEE_PROGRESS=$(abspath $(TARGET))/campaigns \
		$(CARGO) test --profile sim -p levee-backup --lib -- --nocapture no_complete_backup_is_lost

levee-sim:
	@tools/dev/build-sim

sim-profile: ## Record a profile that speeds up all later campaigns of the simulator (needs llvm-profdata)
	@tools/dev/build-sim --train

unit-paths: $(if $(BUILT),,unit-build)
	@tools/dev/unit paths

e2e-%: build deps
	tests/e2e/run --only $*
