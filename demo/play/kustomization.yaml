# The operator of `make up`: the install for the whole cluster. Its pods run as processes (tests/harness/cluster/README.md).
# They wait less than by default, because simulated validators vote at once.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../manifests/crd
  - ../../manifests/overlays/cluster
patches:
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: { name: stellar-operator, namespace: stellar }
      spec:
        template:
          metadata:
            annotations: { test.stellar.org/runs: "true" }
          spec:
            containers:
              - name: stellar-operator
                env:
                  - { name: MIN_READY, value: 2s }
                  - { name: QUIET, value: 2s }
                  - { name: PROPAGATION, value: 5s }
