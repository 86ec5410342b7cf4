apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: validator-1
spec:
  validatorConfig:
    quorumSet: |
{quorum_set}
