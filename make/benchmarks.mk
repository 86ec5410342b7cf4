# Measurements. docs/limitations.md and benches/results/ have their current figures.

##@ Benchmarks

.PHONY: bench
bench: ## Measure the decision code, and compare the webhook under load with three others
	@benches/run

.PHONY: bench-backup
bench-backup: ## Measure a first backup and a restore, by the age of the network
	@cargo bench --workspace --profile dev --quiet --bench backup

# It needs Python 3.15. It compares with rclone and kubeconform if they are installed.
.PHONY: bench-commands
bench-commands: ## Measure each command on a usual input and one ten times as large, or only CASES="check starts"
	@test -n "$(STELLAR_OPERATOR_BIN)" || cargo build --workspace --release --bins
	@benches/machine
	@python3 -B -m benches.commands "$(or $(STELLAR_OPERATOR_BIN),$(or $(CARGO_TARGET_DIR),target)/release/stellar-operator)" $(CASES)

.PHONY: instructions
instructions: ## Check the instructions and allocations of reviews and discovery against benches/budget
	@command -v valgrind >/dev/null || { echo "skipped: the budgets of instructions: valgrind is not installed"; exit; }; \
	  tests/harness/cached count count cargo bench --workspace --profile count --bench instructions

.PHONY: hostile
hostile: ## Measure the webhook's responses and memory while clients try to overload it
	@cargo bench --workspace --profile dist --quiet --bench load -- hostile

# A cluster for each size, so that none inherits what another left. 100x10 means 100 groups of 10 validators.
SCALE_VALIDATORS ?= 10 100 1000 100x10
.PHONY: scale
scale: ## Measure the operator with up to 1,000 validators, or with SCALE_VALIDATORS="10 5000 20x10"
	@cargo build --workspace
	@cargo build --workspace --release --bins --test scale
	@cargo test --workspace --release --test scale -- results::
	@CLUSTER_AUDIT=1 tests/harness/cluster/with cargo test --workspace --release --test scale -- --nocapture reports_latency_when_eleventh_validator_joins
	@CLUSTER_AUDIT=1 tests/harness/cluster/with cargo test --workspace --release --test scale -- --nocapture list_calls_stay_bounded_among_many_unrelated_objects
	@for size in $(SCALE_VALIDATORS); do \
	  CLUSTER_AUDIT=1 SCALE_VALIDATORS=$$size SCALE_RESULTS=$(CURDIR)/benches/results \
	    tests/harness/cluster/with cargo test --workspace --release --test scale -- --nocapture figures || exit; done
