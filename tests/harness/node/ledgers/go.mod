module stellar-operator/tests/harness/node/ledgers

go 1.27.0

tool stellar-operator/tests/harness/node/ledgers
