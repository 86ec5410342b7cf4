# The private network of manifests/samples with a quorum set that does not change: a join then restarts the others for
# their peers alone.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: stellar
resources: [../../../../manifests/samples/private-network]
patches:
  - target: { kind: StellarNode }
    patch: |
      - op: remove
        path: /spec/validatorConfig/quorum
      - op: add
        path: /spec/validatorConfig/quorumSet
        value: |
          [QUORUM_SET]
          THRESHOLD_PERCENT=67
          VALIDATORS=[
            "GD6OBGMDN7JEBFRCLO4ML7EA7GQYGRBFOR2XCRW33NE22USQWGBMUGGL validator-1",
            "GCSROENME2XEKV6J7IF5GFA4N3MPTDAC7AFTCETUMANB5E4PICKOHTTW validator-2",
            "GAYWQW5CKVFNZ4MNZJPWK3LMNEMTKJTF56FAPM6PKFDR473NQU5CAYUQ validator-3",
            "GCQ5UML35M7VCWG6R6NOQPXISQYD4FKA6L227DE4BJ7AR4CUK2VJ7NVM validator-4",
          ]
