# Write your class and your host names. The Secret `stellar-tls` has their certificate.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: sample-stellar
spec:
  ingressClassName: public
  tls:
    - { secretName: stellar-tls, hosts: [horizon.example.org, rpc.example.org, history.example.org] }
  rules:
    - host: horizon.example.org
      http:
        paths:
          - { path: /, pathType: Prefix, backend: { service: { name: horizon, port: { number: 8000 } } } }
    - host: rpc.example.org
      http:
        paths:
          - { path: /, pathType: Prefix, backend: { service: { name: rpc, port: { number: 8000 } } } }
    - host: history.example.org
      http:
        paths:
          - { path: /, pathType: Prefix, backend: { service: { name: sample-validator-1-archive, port: { number: 11629 } } } }
