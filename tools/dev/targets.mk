# Steps of `make test` and `make test-full`.

.PHONY: deps deps-check deps-test format clippy lint-sources runner-test alone unit-build deb-check levee-sim \
	guest-image unit-paths sim-backups sim-cluster sim-sites sim-fencing sim-repair sim-profile features features-check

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

features: ## Generate common/features again, after a change of dependencies
	@tools/dev/hakari

features-check:
	@tools/dev/hakari --diff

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

deb-check: build ## Build it twice, compare, read with lintian, install, upgrade and purge on an overlay
	@packaging/debian/check

# `make sim ONLY=NAME` runs sim-NAME.
sim-cluster sim-sites sim-fencing sim-repair: sim-%: levee-sim
	$(SIM) $(filter-out --cluster,--$*) $(CAMPAIGN)

sim-backups:
	SEEDS=$(SEEDS) FROM=$(FROM) LEVEE_PROGRESS=$(abspath $(TARGET))/campaigns \
		$(CARGO) test --profile sim -p levee-backup --lib -- --nocapture no_complete_backup_is_lost

levee-sim:
	@tools/dev/build-sim

sim-profile: ## Record a profile that speeds up all later campaigns of the simulator (needs llvm-profdata)
	@tools/dev/build-sim --train

unit-paths: $(if $(BUILT),,unit-build)
	@tools/dev/unit paths
