# Tests that take too long for CI. `make test-all` runs most of them.

# The steps that `make test-all` runs after those of CI. Commas make lanes, which run at once (tests/harness/run).
# Two clusters and a compiler fit two processors. `real-node` and `upgrade` each start two clusters.
SLOW_STEPS = real-node
SLOW_STEPS += real-scenario,
SLOW_STEPS += versions,control-plane-faults,soak,histories,demo
SLOW_STEPS += nice:search,compatibility,instructions,image-or-skip
SLOW_STEPS += upgrade forks variants packaging installed

##@ Slow tests without a cluster

.PHONY: simulation
simulation: long-histories forks ## Run make long-histories and make forks; HISTORIES=N sets the number of histories

.PHONY: forks
forks: ## Search simulated recoveries for a fork of the ledger
	$(TEST) --lib medium_search -- --ignored --nocapture

.PHONY: search
search: ## Search rollouts and recoveries with wider bounds, and run more random histories
	HISTORIES=$(or $(HISTORIES),200) tests/harness/cached count count $(TEST) --profile count --lib -- --ignored --nocapture long_search controller::simulator

.PHONY: fuzz
fuzz: ## Send a million invalid inputs to the webhook
	STELLAR_FUZZ_INPUTS=$${STELLAR_FUZZ_INPUTS:-1000000} cargo test --workspace --release --test fuzz -- --nocapture

.PHONY: compatibility
compatibility: ## Compare flags, fields, reasons, metrics and routes with those of each release
	@$(BUILD)
	@tests/local/compatibility/run || [ $$? = 77 ]

##@ Slow tests on a control plane

.PHONY: variants
variants: ## Run the slow variants of the end-to-end tests
	@$(TOOLS) $(CLUSTER) sh -c '$(E2E) --test-threads $(THREADS)'

VERSIONS ?= 1.32 1.36 1.37
.PHONY: versions
versions: ## Test the installs, a join and a suspension on other versions of Kubernetes
	@$(BUILD)
	@for version in $(VERSIONS); do \
	  CLUSTER_KUBERNETES=$$version $(TOOLS) tests/harness/cluster/with sh -c 'kubectl version 2>/dev/null | grep "Server Version: v$$CLUSTER_KUBERNETES" && \
	    $(TEST) --test e2e -- validator_joins validator_suspended ca_bundle_policy ordered_ready && \
	    $(TEST) --test manifests -- --test-threads 1 accepted lifecycle' || exit; done

.PHONY: upgrade
upgrade: ## Check that no validator restarts in an upgrade from each release, or from FROM, and back
	@$(BUILD)
	@tests/control-plane/upgrade/all

.PHONY: control-plane-faults
control-plane-faults: ## Test the operator while the control plane is stopped or restored
	@$(BUILD)
	@$(TOOLS) $(CLUSTER) $(TEST) --test outages -- --test-threads 1

.PHONY: faults
faults: ## Run the test of each fault in tests/faults.md, and report what it saw
	@$(BUILD)
	@tests/harness/tools/build >/dev/null
	@CLUSTER_AUDIT=1 PATH=$$(tests/harness/tools/build):$$PATH tests/harness/cluster/with tests/harness/fault-report

.PHONY: histories
histories: ## Repair a damaged peer list, and run HISTORIES random histories (3), about 90 s each
	@$(BUILD)
	@tests/harness/cluster/with $(TEST) --test histories -- --nocapture

.PHONY: leaders-killed
leaders-killed: ## Run the end-to-end tests with two replicas, and keep killing the leader at random
	@$(BUILD)
	@tests/harness/tools/build >/dev/null
	@PATH=$$(tests/harness/tools/build):$$PATH tests/harness/cluster/with tests/control-plane/leaders-killed

.PHONY: soak
soak: ## Test idle networks and power cuts with the default waits
	@$(BUILD)
	@CLUSTER_AUDIT=1 tests/harness/cluster/with $(TEST) --test soak -- --test-threads 4 --nocapture

# Builds the programs of `make test-all`.
.PHONY: programs-all
programs-all: programs-e2e
	cargo build --workspace --test image --test outages --test histories --test soak --test scenarios
	@for version in $(VERSIONS); do tests/harness/cluster/build $$version >/dev/null || exit; done
	@for release in $$(grep -v '^#' tests/local/compatibility/releases); do tests/control-plane/upgrade/build $$release >/dev/null || exit; done
	@for program in crane krew; do tests/harness/packaging/build $$program >/dev/null || exit; done
	@image/sbom target/stellar-operator.cdx.json
	@if tests/harness/node/check >/dev/null; then tests/harness/node/build >/dev/null; fi
