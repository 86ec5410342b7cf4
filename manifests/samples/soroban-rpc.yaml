# A Stellar RPC server: a Deployment and a Service, at http://sample-rpc.NAMESPACE.svc:8000. Its volume claim is
# `sample-rpc-data`.
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: sample-rpc
spec:
  nodeType: SorobanRpc
  network: testnet
  version: "30.0.1"
  # On mainnet, SDF names 350Gi, and these requests.
  # resources: { requests: { cpu: "4", memory: 16G } }
  storage: { size: 100Gi, retentionPolicy: Retain }
  sorobanConfig: { maxEventsPerRequest: 1000 }
