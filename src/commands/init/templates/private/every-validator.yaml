apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: every-validator
spec:
  podAnnotations: { stellar.org/network-id: "{id}" }
  # Small requests, so that the network fits a cluster with two CPUs. Raise them for a load.
  resources:
    requests: { cpu: 50m, memory: 256Mi }
  storage: { size: 10Gi, retentionPolicy: {retention} }
  validatorConfig:
    helperResources:
      requests: { cpu: 10m }
    knownPeersRef: { name: {group} } #if name
    # The operator generates the quorum set from the public keys that the pods report.
    quorum: { from: Group }
    # A new network has protocol 0. The reserve is that of mainnet, 0.5 XLM.
    upgrades: { protocolVersion: {protocol}, baseReserve: 5000000 }
    # A ledger each second, and high Soroban limits. Neither can be changed later. #if throwaway
    coreConfig: | #if throwaway
      ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING=true #if throwaway
      TESTING_SOROBAN_HIGH_LIMIT_OVERRIDE=true #if throwaway
