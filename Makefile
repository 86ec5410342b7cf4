# The everyday targets. The others are in make/, and `make help` lists all of them.
.DEFAULT_GOAL := help
include make/common.mk

##@ Try it

.PHONY: demo
demo: prerequisites ## Show the whole product, step by step, on a temporary control plane
	@$(BUILD)
	@tests/harness/cluster/with demo/run

PLAY ?= .play
.PHONY: up
up: prerequisites ## Start a control plane, the operator and a private network to play with, in .play
	@$(BUILD)
	@demo/up $(PLAY)

.PHONY: down
down: ## Remove everything that make up started
	@tests/harness/cluster/down $(PLAY)

.PHONY: install
install: ## Install the program, and pack it as the image target/image.tar
	@tests/harness/prerequisites build
	@image/install

##@ Develop

.PHONY: quick
quick: ## Run clippy and the unit tests
	cargo clippy --workspace --all-targets -- -D warnings
	$(TEST) --lib

.PHONY: test
test: prerequisites ## Run cargo test, and the smoke tests on a real control plane
	@tests/harness/run programs local smoke

.PHONY: one
one: prerequisites ## Run the control plane tests whose name contains T: make one T=validator_joins
	@$(BUILD)
	@tests/harness/one --list '$(T)' >/dev/null
	@tests/harness/tools/build >/dev/null
	@$(TOOLS) $(CLUSTER) tests/harness/one '$(T)'

.PHONY: check
check: ## Check formatting, lints, licences, rustdoc and the generated files
	cargo fmt --all --check
	cargo clippy --workspace --all-targets -- -D warnings
	cargo clippy --workspace --test '*' -- -D warnings
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --document-private-items --quiet
	tests/harness/lint-scripts
	tests/harness/lint-project
	@$(BUILD)
	@tests/harness/generated

.PHONY: generate
generate: ## Rewrite the generated files
	@$(BUILD)
	@tests/harness/generated write

.PHONY: ci
ci: prerequisites ## Run what CI runs: make check, make test, and most other tests on a control plane
	@.ci/run --no-setup

.PHONY: test-all
test-all: prerequisites ## Run make ci and the slow tests: real nodes, other Kubernetes versions, upgrades, packaging
	@tests/harness/run --no-summary programs-all
	@.ci/run --no-setup $(SLOW_STEPS)

# Prints each `##@` heading, and each target with a `##` description.
.PHONY: help
help: ## Print this list
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", groups++ ? "\n" : "", substr($$0, 5) } \
	  /^[a-z0-9-]+:.*## / { printf "  %-22s%s\n", $$1, $$2 }' $(MAKEFILE_LIST)

include make/tests.mk
include make/slow-tests.mk
include make/real-nodes.mk
include make/benchmarks.mk
include make/release.mk
