# Stellar RPC. It gets its peers, quorum set and archives from the validators.
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: rpc
spec:
  nodeType: SorobanRpc
  network: {passphrase}
  storage: { size: 10Gi, retentionPolicy: {retention} }
  sorobanConfig:
    # Clients call this URL, by a port-forward.
    friendbotUrl: http://localhost:8004/
