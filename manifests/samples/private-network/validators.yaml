# Four validators; what they share is in network.yaml.
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: sample-validator-1
spec:
  nodeType: Validator
  network: Sample Network ; 2026
  version: 27.1.0-3365.3589a696b.jammy
  validatorConfig: { seedSecretRef: sample-validator-1-seed }
---
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: sample-validator-2
spec:
  nodeType: Validator
  network: Sample Network ; 2026
  version: 27.1.0-3365.3589a696b.jammy
  validatorConfig: { seedSecretRef: sample-validator-2-seed }
---
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: sample-validator-3
spec:
  nodeType: Validator
  network: Sample Network ; 2026
  version: 27.1.0-3365.3589a696b.jammy
  validatorConfig: { seedSecretRef: sample-validator-3-seed }
---
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: sample-validator-4
spec:
  nodeType: Validator
  network: Sample Network ; 2026
  version: 27.1.0-3365.3589a696b.jammy
  validatorConfig: { seedSecretRef: sample-validator-4-seed }
