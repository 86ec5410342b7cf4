# The steps of `make test` and .ci/run. Each step also runs alone.

# How many tests share a control plane at a time. More would overload two processors.
THREADS ?= 5
# Runs the tests of tests/control-plane/e2e that belong to this step.
E2E = names=$$($(TEST) --quiet --test e2e -- --list | tests/control-plane/select $@) && $(TEST) --test e2e -- --exact $$names

##@ Parts of make ci

local: export STELLAR_FUZZ_SEED ?= $(PROPTEST_RNG_SEED)
.PHONY: local
local: ## Run the tests that need no cluster
	$(TEST) --no-fail-fast

.PHONY: smoke
smoke: ## Run one or two tests of each feature on a control plane
	@$(CLUSTER) sh -c 'code=0; \
	  $(E2E) --test-threads $(THREADS) || code=1; \
	  $(TEST) --test manifests -- --exact accepted::api_server_accepts_install_yaml || code=1; \
	  tests/control-plane/rbac/record target/calls/smoke && exit $$code'

# Also runs two benchmarks once, because a new rule may refuse their input.
.PHONY: long-histories
long-histories: ## Search rollouts and run long random histories on a simulated cluster
	$(TEST) --lib controller::simulator -- --ignored --skip long_search --nocapture
	HISTORIES=$(or $(HISTORIES),200) $(TEST) --lib recovery::simulator::history_tests
	cargo test --workspace --bench reviews --bench render_config

# Commas make lanes, which run at once (tests/harness/run).
.PHONY: e2e
e2e: prerequisites ## Run all of CI's tests on a control plane: make smoke and the four targets below
	@tests/harness/run programs-e2e replicas serial, smoke,parallel rbac

.PHONY: replicas
replicas: ## Test operator replicas that share a certificate and a Lease
	@$(TOOLS) $(CLUSTER) sh -c 'code=0; \
	  $(TEST) --test webhook_server || code=1; \
	  $(E2E) --test-threads 1 || code=1; \
	  tests/control-plane/rbac/record target/calls/replicas && exit $$code'

.PHONY: parallel
parallel: ## Run the remaining tests that can share a control plane
	@$(TOOLS) $(CLUSTER) sh -c 'code=0; \
	  $(E2E) --test-threads $(THREADS) || code=1; \
	  tests/control-plane/rbac/record target/calls/parallel && exit $$code'

# Of the manifests' tests, those that install something wait for each other; the rest run beside them.
.PHONY: serial
serial: ## Run the tests that need a control plane to themselves
	@$(TOOLS) $(CLUSTER) sh -c 'code=0; \
	  $(TEST) --test serial -- --test-threads 1 || code=1; \
	  $(TEST) --test manifests -- --test-threads 4 --skip release:: --skip accepted::api_server_accepts_install_yaml || code=1; \
	  tests/control-plane/rbac/record target/calls/serial && exit $$code'

.PHONY: rbac
rbac: ## Compare the shipped RBAC with the API calls that the other tests recorded
	STELLAR_TEST_CALLS=target/calls $(TEST) --test rbac

# The programs of a tier are built before its first test, so that no compiler takes the processors from a test that waits.
# Go gets the processor that rustc leaves idle.
.PHONY: programs
programs:
	@nice -n 19 tests/harness/cluster/build >/dev/null & \
	  cargo build --workspace --bins --tests && cargo build --workspace --test e2e --test manifests && wait $$!

.PHONY: programs-e2e
programs-e2e: programs
	cargo build --workspace --test webhook_server --test serial --test rbac
	@tests/harness/cluster/build >/dev/null
	@tests/harness/tools/build >/dev/null
	@tests/harness/readiness/build >/dev/null
	@tests/harness/packaging/build helm-docs >/dev/null

# Earlier names of the steps.
.PHONY: mission promises one-by-one rights
mission: smoke
promises: parallel
one-by-one: serial
rights: rbac
