# Anything may connect to the two ports that the operator serves, and nothing to any other port. The API server calls
# the webhook from an address that no selector matches; the kubelet and Prometheus use the other port.
#
# Outgoing connections are not limited. The operator connects only to the API server and to the pods of
# validators. But the address of the API server, and the port behind its Service, differ between clusters: a wrong rule
# would cut the operator off.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: stellar-operator
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: stellar-operator
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: webhook
        - port: probes
