module stellar-operator/tests/harness/picture

go 1.27.0

require github.com/bep/goat v0.5.0
