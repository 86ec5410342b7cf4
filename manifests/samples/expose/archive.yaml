# The validator's own Service is headless, which not every controller accepts.
apiVersion: v1
kind: Service
metadata:
  name: sample-validator-1-archive
spec:
  # An archive is still valid while its validator does not vote.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: stellar-node
    app.kubernetes.io/instance: validator-1
  ports:
    - { name: history, port: 11629 }
