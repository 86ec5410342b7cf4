# All targets. `make` alone prints them.
.DEFAULT_GOAL := help
.PHONY: help prerequisites install demo test ci test-all programs programs-e2e programs-all local smoke check simulation long-histories forks search e2e replicas parallel variants serial rbac mission promises one-by-one rights quick one versions real-node real-scenario real-bucket real-branches real-gitops real-acceptance acceptance real-payments node-images real-node-joins real-node-faults real-node-restores real-node-doubts real-node-halts real-node-growth real-node-starts real-node-organisation instructions image image-or-skip packaging installed compatibility minimum-rust upgrade control-plane-faults histories soak sbom release publish hostile bench bench-backup fuzz faults leaders-killed scale generate up down

# Build everything before a cluster starts, so that progress is visible.
BUILD = cargo build --workspace --bins
TEST = cargo test --workspace --config tests/harness/timed.toml
# tests/harness/timed sets it, and a test calls make.
unexport RUSTC_BOOTSTRAP
# Random tests draw the same inputs in each run, so that a failure comes from a change. SEED=N draws others.
export PROPTEST_RNG_SEED ?= $(or $(SEED),2026)
local: export STELLAR_FUZZ_SEED ?= $(PROPTEST_RNG_SEED)
# Runs a command with a control plane of its own, which logs the calls of each operator for `rbac`.
CLUSTER = CLUSTER_AUDIT=1 tests/harness/cluster/with
TOOLS = PATH=$$(tests/harness/tools/build):$$PATH
# How many tests share a control plane at a time. More would overload two processors.
THREADS ?= 5
# Runs the tests of tests/control-plane/e2e that belong to this step.
E2E = names=$$($(TEST) --quiet --test e2e -- --list | tests/control-plane/select $@) && $(TEST) --test e2e -- --exact $$names

# The tiers. Each runs the steps of those before it, too.
STEPS_OF_TEST = local smoke
# Commas make lanes, which run at once (tests/harness/run). `serial` mostly waits, so it runs beside the rest. Two steps run
# alone: `check` holds cargo's lock, and `replicas` has deadlines of seconds.
STEPS_OF_CI = check replicas serial, local,long-histories,smoke,parallel rbac
# Two clusters and a compiler fit two processors. `real-node` and `upgrade` each start two.
STEPS_OF_ALL = real-node real-scenario, versions,control-plane-faults,soak,histories,demo nice:search,compatibility,minimum-rust,instructions,image-or-skip upgrade forks variants packaging installed

EVERYDAY = demo up down install quick test
DESCRIBE = awk -F ':.*\#\# ' '{ printf "  make %-20s %s\n", $$1, $$2 }'
help: ## Print this list
	@echo 'Everyday targets:'
	@for target in $(EVERYDAY); do grep -h "^$$target:.*## " $(MAKEFILE_LIST); done | $(DESCRIBE)
	@printf '\nOther targets:\n'
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | grep -v $(EVERYDAY:%=-e '^%:') | $(DESCRIBE)

prerequisites:
	@tests/harness/prerequisites
demo test ci test-all e2e one up: prerequisites
# A first run builds no etcd.
demo programs smoke up: export CLUSTER_OLD_ETCD = 1

install: ## Install the program, and pack it as the image target/image.tar
	@tests/harness/prerequisites build
	@image/install

demo: ## Show the whole product on a control plane of its own
	@$(BUILD)
	@tests/harness/cluster/with demo/run

test: ## cargo test, and the smoke tests on a real control plane
	@tests/harness/run programs $(STEPS_OF_TEST) -- $(STEPS_OF_CI) $(STEPS_OF_ALL)

ci: ## What .ci/run runs: also lints, generated files, random histories, and the other tests on a control plane
	@tests/harness/run programs-e2e $(STEPS_OF_CI) -- $(STEPS_OF_ALL)

test-all: ## Every test: also other versions of Kubernetes, real nodes, budgets, image, release, upgrade, demo
	@tests/harness/run programs-all $(STEPS_OF_CI) $(STEPS_OF_ALL)

acceptance: ## Test the operator that is installed in a cluster, with Stellar's images: CONTEXT=NAME, and optionally NAMESPACE
	@tests/acceptance/run

e2e: ## Only the tests on a control plane that CI runs
	@tests/harness/run programs-e2e replicas serial, smoke,parallel rbac

# What a tier needs is built before its first test, so that no compiler takes the processors from a test that waits.
# Go gets the processor that rustc leaves idle.
programs:
	@nice -n 19 tests/harness/cluster/build >/dev/null & \
	  cargo build --workspace --bins --tests && cargo build --workspace --test e2e --test manifests && wait $$!

programs-e2e: programs
	cargo build --workspace --test webhook_server --test serial --test rbac
	@tests/harness/cluster/build >/dev/null
	@tests/harness/tools/build >/dev/null
	@tests/harness/readiness/build >/dev/null
	@tests/harness/packaging/build helm-docs >/dev/null

programs-all: programs-e2e
	cargo build --workspace --test image --test outages --test histories --test soak --test scenarios
	@for version in $(VERSIONS); do tests/harness/cluster/build $$version >/dev/null || exit; done
	@for release in $$(awk '!/^#/ { print $$1 }' tests/local/compatibility/releases); do tests/control-plane/upgrade/build $$release >/dev/null || exit; done
	@for program in crane krew; do tests/harness/packaging/build $$program >/dev/null || exit; done
	@image/sbom target/stellar-operator.cdx.json
	@if tests/harness/node/check >/dev/null; then tests/harness/node/build >/dev/null; fi

local:
	$(TEST) --no-fail-fast

smoke:
	@$(CLUSTER) sh -c 'code=0; \
	  $(E2E) --test-threads $(THREADS) || code=1; \
	  $(TEST) --test manifests -- --exact accepted::the_one_file || code=1; \
	  tests/control-plane/rbac/record target/calls/smoke && exit $$code'

check: ## Format, lints, licences, documentation, generated files
	cargo fmt --all --check
	cargo clippy --workspace --all-targets -- -D warnings
	cargo clippy --workspace --test '*' -- -D warnings
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --document-private-items --quiet
	tests/harness/lint-scripts
	tests/harness/lint-project
	@$(BUILD)
	@tests/harness/generated

simulation: long-histories forks ## The searches of rollouts and for forks, and long random histories on a simulated cluster; HISTORIES=N sets their number

# Also runs each of these benchmarks once: a new rule may refuse its input.
long-histories:
	$(TEST) --lib controller::simulator -- --ignored --skip long_search --nocapture
	HISTORIES=$(or $(HISTORIES),200) $(TEST) --lib recovery::simulator::history_tests
	cargo test --workspace --bench reviews --bench render_config

forks:
	$(TEST) --lib medium_search -- --ignored --nocapture

search: ## Both searches with wider bounds, and more random histories
	HISTORIES=$(or $(HISTORIES),200) tests/harness/cached count count $(TEST) --profile count --lib -- --ignored --nocapture long_search controller::simulator

# Replicas that share a certificate and a Lease.
replicas:
	@$(TOOLS) $(CLUSTER) sh -c 'code=0; \
	  $(TEST) --test webhook_server || code=1; \
	  $(E2E) --test-threads 1 || code=1; \
	  tests/control-plane/rbac/record target/calls/replicas && exit $$code'

# The tests that share a control plane.
parallel:
	@$(TOOLS) $(CLUSTER) sh -c 'code=0; \
	  $(E2E) --test-threads $(THREADS) || code=1; \
	  tests/control-plane/rbac/record target/calls/parallel && exit $$code'

variants:
	@$(TOOLS) $(CLUSTER) sh -c '$(E2E) --test-threads $(THREADS)'

# The tests that need a control plane for themselves. Of the manifests' tests, those that install something wait for
# each other; the rest run beside them.
serial:
	@$(TOOLS) $(CLUSTER) sh -c 'code=0; \
	  $(TEST) --test serial -- --test-threads 1 || code=1; \
	  $(TEST) --test manifests -- --test-threads 4 --skip release:: --skip accepted::the_one_file || code=1; \
	  tests/control-plane/rbac/record target/calls/serial && exit $$code'

# Compares the shipped RBAC with the calls that the steps above recorded.
rbac:
	STELLAR_TEST_CALLS=target/calls $(TEST) --test rbac

# Their earlier names.
mission: smoke
promises: parallel
one-by-one: serial
rights: rbac

quick: ## While you write: lints, unit tests, and the named situations of the simulation
	cargo clippy --workspace --all-targets -- -D warnings
	$(TEST) --lib

one: ## Run just the tests whose name contains T on a control plane of their own: make one T=validator_joins
	@$(BUILD)
	@tests/harness/one --list '$(T)' >/dev/null
	@tests/harness/tools/build >/dev/null
	@$(TOOLS) $(CLUSTER) tests/harness/one '$(T)'

compatibility: ## Flags, fields, reasons, metrics and the Rust API, compared with those of each release
	@$(BUILD)
	@tests/local/compatibility/run || [ $$? = 77 ]

minimum-rust: ## Check the program with the oldest Rust that Cargo.toml allows
	@tests/harness/minimum-rust

packaging: ## The content of the image, and the files of a release
	$(TEST) --test image
	$(TOOLS):$$(tests/harness/cluster/build) $(TEST) --test manifests -- release::

installed: ## cargo install from a git URL, and what that program writes, outside the checkout
	@tests/harness/cluster/with tests/control-plane/installed

instructions: ## What reviews and discovery cost in instructions and allocations, held to benches/budget
	@command -v valgrind >/dev/null || { echo "skipped: the budgets of instructions: valgrind is not installed"; exit; }; \
	  tests/harness/cached count count cargo bench --workspace --profile count --bench instructions

VERSIONS ?= 1.32 1.36 1.37
versions: ## The installs, a join and a suspension on the other versions of Kubernetes
	@$(BUILD)
	@for version in $(VERSIONS); do \
	  CLUSTER_KUBERNETES=$$version $(TOOLS) tests/harness/cluster/with sh -c 'kubectl version 2>/dev/null | grep "Server Version: v$$CLUSTER_KUBERNETES" && \
	    $(TEST) --test e2e -- validator_joins validator_suspended ca_bundle_policy ordered_ready && \
	    $(TEST) --test manifests -- --test-threads 1 accepted lifecycle' || exit; done

# Two clusters at once, because their scenarios mostly wait.
real-node: ## Three real nodes: containerd, kubelets, containers; STELLAR_CORE_IMAGE=FILE.tar instead of the stand-in
	@tests/harness/node/check || { [ $$? = 77 ]; exit; }; \
	  $(MAKE) --no-print-directory node-images && $(MAKE) --no-print-directory -k -j 2 real-node-joins real-node-faults real-node-restores real-node-doubts real-node-halts real-node-growth real-node-starts real-node-organisation

node-images:
	@$(BUILD)
	@tests/harness/node/build >/dev/null
	@tests/harness/tools/build >/dev/null
	@cd tests/harness/node/standin && ../../go vet ./... && ../../go test -timeout 3m ./...
	@cd tests/harness/node/ledgers && ../../go test ./...
	@rm -rf target/node && STELLAR_OPERATOR_BIN=$${STELLAR_OPERATOR_BIN:-target/debug/stellar-operator} tests/harness/node/images target/node

real-node-joins real-node-restores real-node-doubts real-node-halts real-node-growth real-node-starts: real-node-%:
	@NODE_IMAGES=target/node tests/harness/node/with tests/real-nodes/lanes/run $*

real-node-faults real-node-organisation: real-node-%:
	@NODE_IMAGES=target/node PATH=$$(tests/harness/tools/build):$$PATH tests/harness/node/with tests/real-nodes/lanes/run $*

# A cluster has no registry, so cargo runs outside it, and `with` is its runner.
real-scenario: ## The scenarios of tests/real-nodes/scenarios, each on real nodes of its own; T=NAME chooses some
	@tests/harness/node/check || { [ $$? = 77 ]; exit; }; \
	  $(MAKE) --no-print-directory node-images || exit; \
	  names=$$(cargo test --workspace --quiet --test scenarios -- --list '$(T)' | sed -n 's/: test$$//p'); \
	  test -n "$$names" || { echo "tests/real-nodes/scenarios has no scenario $(T)" >&2; exit 2; }; \
	  for name in $$names; do NODE_IMAGES=target/node $(TOOLS) cargo test --workspace --test scenarios \
	    --config 'target."cfg(unix)".runner="tests/harness/node/with"' -- --nocapture --exact $$name || exit; done

real-bucket: ## An organisation publishes to S3, with rclone and the real stellar-core, and a new validator catches up
real-branches: ## The manual's branches for written quorum sets and joined namespaces, with the real stellar-core
real-bucket real-branches:
	@test -n "$$STELLAR_CORE_IMAGE" || { echo "give the image of stellar-core: tests/real-nodes/README.md" >&2; exit 2; }
	@tests/harness/node/check
	@$(MAKE) --no-print-directory node-images
	@NODE_IMAGES=target/node $(TOOLS) tests/harness/node/with tests/real-nodes/lanes/run $(@:real-%=%)

real-gitops: target/argocd ## docs/gitops.md under Argo CD, with the real stellar-core, RPC and friendbot
real-acceptance: ## make acceptance on real nodes, with the same programs
real-gitops real-acceptance:
	@test -n "$$FRIENDBOT_IMAGE" || { echo "give the images of the real programs: tests/real-nodes/README.md" >&2; exit 2; }
	@tests/harness/node/check
	@$(MAKE) --no-print-directory node-images
	@NODE_IMAGES=target/node PATH=$$PATH:$(CURDIR)/target/argocd/bin tests/harness/node/with tests/real-nodes/lanes/run $(@:real-%=%)

target/argocd:
	micromamba create --yes --quiet --prefix $(CURDIR)/$@ --override-channels --channel conda-forge argocd-cli=3.4 kustomize redis-server

# One cluster at a time: the real programs are busy. tests/real-nodes/README.md names the variables with their images.
LANES ?= throwaway lasting quickstart
real-payments: ## From `init` to payments and contracts, with the real stellar-core, RPC, Horizon, friendbot and PostgreSQL
	@test -n "$$STELLAR_RPC_IMAGE" -a -n "$$STELLAR_HORIZON_IMAGE" || { echo "give the images of the real programs: tests/real-nodes/README.md" >&2; exit 2; }
	@tests/harness/node/check
	@$(MAKE) --no-print-directory node-images
	@python3 -m venv target/sdk && target/sdk/bin/pip install --quiet -r tests/real-nodes/lanes/requirements.txt
	@for lane in $(LANES); do \
	  PYTHON=target/sdk/bin/python NODE_IMAGES=target/node tests/harness/node/with tests/real-nodes/lanes/run $$lane || exit; done
	@$(if $(filter file,$(origin LANES)),PYTHON=$(CURDIR)/target/sdk/bin/python $(MAKE) --no-print-directory real-scenario T=random_faults)

image: ## The image, with docker, podman or buildah; with buildah and debootstrap also without a registry
	@image/build

# A tier skips the image on a machine without a builder.
image-or-skip:
	@image/build stellar-operator:ci || [ $$? = 77 ]

sbom: ## What the program is made of, as CycloneDX: target/stellar-operator.cdx.json
	@image/sbom target/stellar-operator.cdx.json

release: ## All files of a release, in dist: docs/release.md
	@release/build

publish: ## Push image and chart of dist to their registry
	@release/publish

hostile: ## Honest reviews, probes and memory while clients mean the webhook harm, under the shipped limit
	@cargo bench --workspace --profile dist --quiet --bench load -- hostile

bench: ## Figures: pure paths, instructions, the webhook under load compared with three others
	@benches/run

bench-backup: ## Requests, time and memory of a first backup and of a restore, by the age of the network
	@cargo bench --workspace --profile dev --quiet --bench backup

fuzz: ## A million invalid inputs for the webhook
	STELLAR_FUZZ_INPUTS=$${STELLAR_FUZZ_INPUTS:-1000000} cargo test --workspace --release --test fuzz -- --nocapture

faults: ## Each fault of tests/faults.md, and what was seen
	@$(BUILD)
	@tests/harness/tools/build >/dev/null
	@CLUSTER_AUDIT=1 PATH=$$(tests/harness/tools/build):$$PATH tests/harness/cluster/with tests/harness/fault-report

# The faults that stop or restore the control plane.
control-plane-faults:
	@$(BUILD)
	@$(TOOLS) $(CLUSTER) $(TEST) --test outages -- --test-threads 1

histories: ## Histories on a control plane, about 90 s each: one with a damaged list, and HISTORIES random ones (3) from SEED
	@$(BUILD)
	@tests/harness/cluster/with $(TEST) --test histories -- --nocapture

leaders-killed: ## The end-to-end tests with two replicas each, of which the leader is killed at random all the time
	@$(BUILD)
	@tests/harness/tools/build >/dev/null
	@PATH=$$(tests/harness/tools/build):$$PATH tests/harness/cluster/with tests/control-plane/leaders-killed

soak: ## Five minutes left alone, twenty nodes at rest, power cuts with late kubelets, with the waits that are shipped
	@$(BUILD)
	@CLUSTER_AUDIT=1 tests/harness/cluster/with $(TEST) --test soak -- --test-threads 4 --nocapture

# A cluster for each size, so that none inherits what another left.
SCALE_VALIDATORS ?= 10 100 1000 100x10
scale: ## Figures with 10, 100 and 1,000 validators and 100 groups of 10, or SCALE_VALIDATORS="10 5000 20x10", and in a full cluster
	@cargo build --workspace
	@cargo build --workspace --release --bins --test scale
	@cargo test --workspace --release --test scale -- results::
	@CLUSTER_AUDIT=1 tests/harness/cluster/with cargo test --workspace --release --test scale -- --nocapture an_eleventh_joins_ten
	@CLUSTER_AUDIT=1 tests/harness/cluster/with cargo test --workspace --release --test scale -- --nocapture among_unrelated_objects
	@for size in $(SCALE_VALIDATORS); do \
	  CLUSTER_AUDIT=1 SCALE_VALIDATORS=$$size SCALE_RESULTS=$(CURDIR)/benches/results \
	    tests/harness/cluster/with cargo test --workspace --release --test scale -- --nocapture figures || exit; done

upgrade: ## An upgrade from each release, or from revision FROM, and back, on which no validator may restart
	@$(BUILD)
	@tests/control-plane/upgrade/all

generate: ## Write the generated files
	@$(BUILD)
	@tests/harness/generated write

PLAY ?= .play
up: ## Start a control plane, the operator and a private network to play with, in .play
	@$(BUILD)
	@demo/up $(PLAY)

down: ## Remove everything that make up started
	@tests/harness/cluster/down $(PLAY)
