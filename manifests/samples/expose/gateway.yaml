# Write your class and your host names. The Secret `stellar-tls` has their certificate.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: sample-stellar
spec:
  gatewayClassName: public
  listeners:
    - { name: https, protocol: HTTPS, port: 443, tls: { certificateRefs: [{ name: stellar-tls }] } }
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: sample-horizon
spec:
  parentRefs: [{ name: sample-stellar }]
  hostnames: [horizon.example.org]
  rules:
    - backendRefs: [{ name: horizon, port: 8000 }]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: sample-rpc
spec:
  parentRefs: [{ name: sample-stellar }]
  hostnames: [rpc.example.org]
  rules:
    - backendRefs: [{ name: rpc, port: 8000 }]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: sample-history
spec:
  parentRefs: [{ name: sample-stellar }]
  hostnames: [history.example.org]
  rules:
    - backendRefs: [{ name: sample-validator-1-archive, port: 11629 }]
