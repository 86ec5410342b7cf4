# All targets. `make` alone prints them.
.DEFAULT_GOAL := help
.PHONY: help demo test quick one image sbom release publish check instructions hostile cluster-tests promises one-by-one oldest newest node-images real-node real-node-joins real-node-faults bench fuzz faults histories leaders-killed soak scale upgrade generate up down

# Build everything before a cluster starts, so that progress is visible. Always build the whole workspace: for a part of
# it cargo would enable other features of its libraries, and build everything twice.
BUILD = cargo build --workspace --bins

help: ## Print this list
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{ printf "  make %-14s %s\n", $$1, $$2 }'

demo: ## Show the whole product on a control plane of its own (about 2 minutes, warm)
	@$(BUILD)
	@CLUSTER_KUBERNETES=$${CLUSTER_KUBERNETES:-any} tests/cluster/with demo/run

test: check ## Everything that CI runs: rules, simulation, and every promise on a control plane of its own
	cargo test --workspace --lib --bins --test https --test render_config --test image --test health --test history --test documentation --test fuzz
	cargo test --workspace --doc
	# Runs each of these benchmarks once: a new rule may refuse its input.
	cargo test --workspace --bench reviews --bench render_config
	@$(MAKE) --no-print-directory image
	@$(MAKE) --no-print-directory instructions
	# In the profile of the instructions, which is built already: it takes 24 s there, and some 4 minutes otherwise.
	cargo test --workspace --profile count --test simulation
	@if tests/node/check; then nodes="real-node-joins real-node-faults"; else code=$$?; [ $$code = 77 ] || exit $$code; fi; \
	  $(MAKE) --no-print-directory cluster-tests NODES="$$nodes"
	@$(MAKE) --no-print-directory demo

quick: ## While you write: lints, unit tests, and the named situations of the simulation (about 90 s)
	cargo clippy --workspace --all-targets -- -D warnings
	cargo test --workspace --lib --test simulation -- --test-threads 6 --skip histories --skip every_history --skip tampering --skip restarts_never_halt

one: ## Run just the tests whose name contains T on a control plane of their own: make one T=validator_joins
	@cargo build --workspace --tests
	@tests/one --list '$(T)' >/dev/null
	@tests/tools/build >/dev/null
	@CLUSTER_AUDIT=1 PATH=$$(tests/tools/build):$$PATH tests/cluster/with tests/one '$(T)'

check: ## Format, lints, documentation, generated files
	cargo fmt --all --check
	cargo clippy --workspace --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --document-private-items --quiet
	@$(BUILD)
	@tests/generated

instructions: ## What reviews and discovery cost in instructions and allocations, held to benches/budget
	@cargo bench --workspace --profile count --bench instructions

# What runs beside `promises`, each on a cluster of its own. Each writes its output to target/NAME.log.
IN_LOG = one-by-one oldest newest $(NODES)
# A test that hangs ends with its lane, so that the log shows it.
LANE = timeout --foreground 40m cargo test --workspace

# Two clusters at once, because a test mostly waits: the one of `promises`, and those of the others, whose output comes
# when all are done. `make test` adds the real nodes as NODES. All run the optimised program, as clusters do: without
# optimisation it would take a fourth of the processors.
cluster-tests: export STELLAR_OPERATOR_BIN = $(abspath $(or $(CARGO_TARGET_DIR),target))/count/stellar-operator
cluster-tests: ## The tests that need a control plane, alone: on two of them at once, and on the oldest and the newest Kubernetes
	@cargo build --workspace --tests
	@cargo build --workspace --profile count --bins
	@tests/tools/build >/dev/null
	@[ -z "$(NODES)" ] || $(MAKE) --no-print-directory node-images
	@rm -rf target/calls $(IN_LOG:%=target/%.log) && mkdir -p target/calls
	@code=0; $(MAKE) --no-print-directory -j 2 promises $(IN_LOG:%=%-in-log) || code=$$?; cat $(IN_LOG:%=target/%.log) 2>/dev/null; exit $$code
	STELLAR_TEST_CALLS=target/calls cargo test --workspace --test rights

%-in-log:
	@$(MAKE) --no-print-directory $* >target/$*.log 2>&1

# The tests that share a control plane.
promises:
	@CLUSTER_AUDIT=1 PATH=$$(tests/tools/build):$$PATH tests/cluster/with sh -c '\
	  $(LANE) --test webhook && \
	  $(LANE) --test promises -- --test-threads 8 --skip two_replicas && \
	  tests/rights/record target/calls/promises'

# The tests that need a control plane of their own. Of the manifests' tests, those that install something wait for each
# other; the rest run beside them.
one-by-one:
	@CLUSTER_AUDIT=1 PATH=$$(tests/tools/build):$$PATH tests/cluster/with sh -c '\
	  $(LANE) --test promises -- --test-threads 1 two_replicas && \
	  $(LANE) --test alone -- --test-threads 1 && \
	  $(LANE) --test manifests -- --test-threads 4 && \
	  tests/rights/record target/calls/one-by-one'

oldest: ## The installs and the two scenarios on the oldest Kubernetes that is supported
	@cargo build --workspace --tests
	@tests/tools/build >/dev/null
	@CLUSTER_KUBERNETES=1.34 PATH=$$(tests/tools/build):$$PATH tests/cluster/with sh -c 'kubectl version 2>/dev/null | grep "Server Version: v1.34" && \
	  $(LANE) --test promises -- validator_joins validator_suspended ca_bundle_policy && $(LANE) --test manifests -- --test-threads 1 accepted lifecycle'

newest: ## The two scenarios and the install on the newest Kubernetes
	@cargo build --workspace --tests
	@tests/tools/build >/dev/null
	@CLUSTER_KUBERNETES=1.37 PATH=$$(tests/tools/build):$$PATH tests/cluster/with sh -c 'kubectl version 2>/dev/null | grep "Server Version: v1.37" && \
	  $(LANE) --test promises -- validator_joins validator_suspended && $(LANE) --test manifests -- --test-threads 1 accepted'

# Two clusters at once again, because their scenarios mostly wait.
real-node: ## Three real nodes: containerd, kubelets, containers; STELLAR_CORE_IMAGE=FILE.tar instead of the stand-in (about 8 minutes, warm)
	@tests/node/check
	@$(MAKE) --no-print-directory node-images
	@code=0; $(MAKE) --no-print-directory -j 2 real-node-joins real-node-faults-in-log || code=$$?; cat target/real-node-faults.log; exit $$code

node-images:
	@$(BUILD)
	@tests/node/build >/dev/null
	@tests/tools/build >/dev/null
	@cd tests/node/standin && go vet ./... && go test -timeout 3m ./...
	@cd tests/node/ledgers && go test ./...
	@rm -rf target/node && STELLAR_OPERATOR_BIN=$${STELLAR_OPERATOR_BIN:-target/debug/stellar-operator} tests/node/images target/node

real-node-joins:
	@NODE_IMAGES=target/node tests/node/with tests/node/run joins

real-node-faults:
	@NODE_IMAGES=target/node PATH=$$(tests/tools/build):$$PATH tests/node/with tests/node/run faults

image: ## The image, with docker, podman or buildah, where one of them runs
	@image/build

sbom: ## What the program is made of, as CycloneDX: target/stellar-operator.cdx.json
	@image/sbom target/stellar-operator.cdx.json

release: ## All files of a release, in dist: docs/release.md
	@release/build

publish: ## Push image and chart of dist to their registry
	@release/publish

hostile: ## Honest reviews, probes and memory while clients mean the webhook harm, under the shipped limit (2 minutes)
	@cargo bench --workspace --quiet --bench load -- hostile

bench: ## Figures: pure paths, instructions, the webhook under load compared with three others (about 6 minutes, once everything is built)
	@benches/run

fuzz: ## A million invalid inputs for the webhook (about 5 minutes, warm)
	STELLAR_FUZZ_INPUTS=$${STELLAR_FUZZ_INPUTS:-1000000} cargo test --workspace --release --test fuzz -- --nocapture

faults: ## Each fault of docs/faults.md, and what was seen (about 20 minutes, once everything is built)
	@cargo build --workspace --tests
	@tests/tools/build >/dev/null
	@CLUSTER_AUDIT=1 PATH=$$(tests/tools/build):$$PATH tests/cluster/with tests/faults/run

histories: ## Random histories on a control plane: HISTORIES of them (3), the first with SEED (about 90 s each)
	@cargo build --workspace --tests
	@tests/cluster/with cargo test --workspace --test histories -- --nocapture

leaders-killed: ## The promises with two replicas each, of which the leader is killed at random all the time (about 10 minutes)
	@cargo build --workspace --tests
	@tests/tools/build >/dev/null
	@PATH=$$(tests/tools/build):$$PATH tests/cluster/with tests/leaders-killed

soak: ## Five minutes left alone, twenty nodes at rest, power cuts with late kubelets, with the waits that are shipped (about 9 minutes)
	@cargo build --workspace --tests
	@CLUSTER_AUDIT=1 tests/cluster/with cargo test --workspace --test soak -- --test-threads 4 --nocapture

# A cluster for each size, so that none inherits what another left.
SCALE_VALIDATORS ?= 10 100 1000 100x10
scale: ## Figures with 10, 100 and 1,000 validators and 100 groups of 10, or SCALE_VALIDATORS="10 5000 20x10", and plots (about 40 minutes, once everything is built)
	@cargo build --workspace
	@cargo build --workspace --release --bins --test scale
	@cargo test --workspace --release --test scale -- plot:: results::
	@CLUSTER_AUDIT=1 tests/cluster/with cargo test --workspace --release --test scale -- --nocapture an_eleventh_joins_ten
	@for size in $(SCALE_VALIDATORS); do \
	  CLUSTER_AUDIT=1 SCALE_VALIDATORS=$$size SCALE_RESULTS=$(CURDIR)/benches/results \
	    tests/cluster/with cargo test --workspace --release --test scale -- --nocapture figures || exit; done

# A cluster for each way: one operator after the other, and both at once. Each starts with the old revision.
FROM ?= 7f32745
upgrade: ## An upgrade from revision FROM to this one and back, on which no validator may restart (about 7 minutes, once both are built)
	@$(BUILD)
	@old=$$(tests/upgrade/build $(FROM)) && for way in apart beside; do \
	  CLUSTER_KUBELET_ARGS="--program=stellar-operator:old=$$old/stellar-operator" tests/cluster/with tests/upgrade/run "$$old" $$way || exit; done

generate: ## Write the generated files
	@$(BUILD)
	@tests/generated write

PLAY ?= .play
up: ## Start a control plane, the operator and a private network to play with, in .play
	@$(BUILD)
	@demo/up $(PLAY)

down: ## Remove everything that make up started
	@tests/cluster/down $(PLAY)
