# Lets peers dial in. Point the validator's DNS name at this Service's external address.
apiVersion: v1
kind: Service
metadata:
  name: validator-peers
spec:
  type: LoadBalancer
  # stellar-core remembers the address of whoever connects.
  externalTrafficPolicy: Local
  # A validator that catches up needs its peers most.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: stellar-node
    app.kubernetes.io/instance: validator
  ports:
    - { name: peer, port: 11625, targetPort: peer }
