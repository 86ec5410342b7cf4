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
  # Behind a service mesh's proxy, stellar-core cannot tell its peers apart.
  podLabels: { sidecar.istio.io/inject: "false", istio.io/dataplane-mode: none }
  podAnnotations:
    stellar.org/network-id: "{id}"
    linkerd.io/inject: disabled
    # The autoscalers of two clusters could evict two validators at once, which costs the organisation its vote.
    cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
    # With Karpenter, enable the next line only if the NodePool has expireAfter: Never and no terminationGracePeriod,
    # and never on EKS Auto Mode. Otherwise peers lose their way in, or the pod is deleted despite its budget.
    # karpenter.sh/do-not-disrupt: "true"
  # SDF recommends a machine with 8 CPUs and 16 GB. A pod that requests all of that does not fit on it. #if mainnet
  resources:
    requests: { cpu: "6", memory: 12Gi } #if mainnet
    requests: { cpu: 250m, memory: 2Gi } #if testnet
  storage: { size: 100Gi, retentionPolicy: Retain }
  validatorConfig:
    seedSecretRef: validator-seed
    homeDomain: "{domain}"
    # Each overlay adds the commands, with a path of its own.
    history: { publish: Commands, credentialsSecretRef: validator-archive }
    knownPeers: {peers} #if peers
    # Your validators dial from other addresses than their load balancers', so they prefer each other by key.
    coreConfig: |
      PREFERRED_PEER_KEYS = [
{keys}
      ]
    quorumSet: |
{quorum_set}
