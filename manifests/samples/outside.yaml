# Makes the validator `validator-1` reachable from outside the cluster: docs/networking.md.
apiVersion: v1
kind: Service
metadata:
  name: sample-validator-1-outside
  annotations:
    # Without it, the AWS Load Balancer Controller gives an address inside the VPC. Other clouds ignore it.
    service.beta.kubernetes.io/aws-load-balancer-scheme: internet-facing
spec:
  type: LoadBalancer
  # Keep the address of whoever connects: stellar-core remembers it.
  externalTrafficPolicy: Local
  # A validator that catches up needs its peers most.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: stellar-node
    app.kubernetes.io/instance: validator-1
  ports:
    - { name: peer, port: 11625, targetPort: peer }
