# The commands and the environment that all targets share.

# Build everything before a cluster starts, so that progress is visible.
BUILD = cargo build --workspace --bins
TEST = cargo test --workspace --config tests/harness/timed.toml
# Runs a command with a control plane of its own, which logs the calls of each operator for `rbac`.
CLUSTER = CLUSTER_AUDIT=1 tests/harness/cluster/with
# Puts helm and the other pinned tools in PATH.
TOOLS = PATH=$$(tests/harness/tools/build):$$PATH

# tests/harness/timed sets this variable, and a test calls make.
unexport RUSTC_BOOTSTRAP
# Random tests draw the same inputs in each run, so that a failure comes from a change. SEED=N draws others.
export PROPTEST_RNG_SEED ?= $(or $(SEED),2026)
# These targets accept an older etcd, so that a first run does not have to build one.
demo programs smoke up: export CLUSTER_OLD_ETCD = 1

# Names the missing programs before anything compiles.
.PHONY: prerequisites
prerequisites:
	@tests/harness/prerequisites
