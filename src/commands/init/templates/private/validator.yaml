apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: {validator}
spec:
  nodeType: Validator
  network: {passphrase_yaml}
  validatorConfig: { seedSecretRef: {validator}-seed }
