# Stellar RPC for the network in private-network, at http://sample-private-rpc.stellar.svc:8000. It gets its peers,
# quorum set and archives from the validators of its namespace.
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: sample-private-rpc
spec:
  nodeType: SorobanRpc
  network: Sample Network ; 2026
  version: 27.0.0
  storage: { size: 10Gi }
  sorobanConfig: {}
