# What the validators share. Each publishes its history to its own volume and reads from the others, because a private
# network has no other archive.
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: every-validator
spec:
  storage: { size: 10Gi }
  validatorConfig:
    # A list serves one network, so this leaves the default one to yours.
    knownPeersRef: { name: sample-stellar-peers }
    # The operator makes the quorum set from the public keys that the pods report: three of four must agree.
    quorum: { from: Group }
    # A new network has protocol 0, which takes no transaction of an SDK. The reserve is that of mainnet, 0.5 XLM.
    upgrades: { protocolVersion: Newest, baseReserve: 5000000 }
