apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: {validator}
  # It spares a pod at the first start. Change it with the seed, or delete it.
  annotations: { stellar.org/public-key: {key} }
spec:
  nodeType: Validator
  network: {passphrase_yaml}
  validatorConfig: { seedSecretRef: {validator}-seed }
