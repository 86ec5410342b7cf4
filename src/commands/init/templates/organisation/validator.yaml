apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: validator
spec:
  nodeType: Validator
  network: {network}
  image: {public.core.image}
  # A release supports the protocol of its number. Look up the network's protocol before you apply.
  version: "{public.core.tag}"
  podAnnotations: { stellar.org/network-id: "{id}" }
  # SDF recommends 8 CPUs, 16 GB of memory and 100 GB of NVMe storage with 10,000 IOPS.
  resources:
    requests: { cpu: "8", memory: 16Gi }
  storage: { size: 100Gi, retentionPolicy: Retain }
  validatorConfig:
    seedSecretRef: validator-seed
    homeDomain: "{domain}"
    # Each overlay adds the commands, with a path of its own.
    history: { publish: Commands, credentialsSecretRef: validator-archive }
    quorumSet: |
{quorum_set}
