# Needs a Secret `sample-testnet-seed` whose key STELLAR_CORE_SEED holds the validator's secret seed (S…).
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: sample-testnet
spec:
  nodeType: Validator
  network: testnet
  version: 30.0.0-3642.0e49751aa.noble
  validatorConfig: { seedSecretRef: sample-testnet-seed }
