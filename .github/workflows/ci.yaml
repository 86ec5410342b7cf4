name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The lints compare with an earlier release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version-file: tests/harness/cluster/go.mod
          cache-dependency-path: tests/**/go.sum
      - uses: mamba-org/setup-micromamba@v2
      # The version of the Dockerfile. A newer clippy has new lints.
      - run: rustup toolchain install 1.100 --profile minimal --component rustfmt,clippy && rustup default 1.100
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/stellar-operator
            ~/.cargo/registry/cache
            ~/.cargo/registry/index
          key: ci-${{ hashFiles('Cargo.*', '.cargo/*', '.ci/run', '.github/workflows/ci.yaml', 'tests/**/go.sum', 'tests/**/build', 'tests/harness/readiness/*.go') }}
      - run: .ci/run
      - run: target/linters/bin/cargo-deny --locked check advisories
      - name: Keep only the libraries for the next run
        run: tests/harness/cached ci dev cargo clean --workspace

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: make image
