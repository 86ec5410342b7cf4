# Needs a Secret `validator-1-seed` whose key STELLAR_CORE_SEED holds the validator's secret seed (S…).
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: validator-1
spec:
  nodeType: Validator
  network: testnet
  version: 30.0.0-3642.0e49751aa.noble
  validatorConfig: { seedSecretRef: validator-1-seed }
