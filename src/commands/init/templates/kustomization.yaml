# A private Stellar network: kubectl apply -k .
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: "{namespace}"
resources:
  - validators.yaml
  - rpc.yaml
  - friendbot.yaml
  - horizon.yaml #if horizon
  - postgres.yaml #if horizon
configurations: [references.yaml]

# All images are named here.
images:
  - { name: stellar/friendbot, newTag: d1b3f79d1fba39e503ab302e26a390ddc268cf75 }
  - { name: postgres, newTag: 16-alpine } #if horizon
patches:
  - target: { kind: StellarNode, name: {prefix}validator-.* }
    patch: |
      - { op: add, path: /spec/image, value: stellar/stellar-core }
      - { op: add, path: /spec/version, value: "27.1.0" }
  - target: { kind: StellarNode, name: {prefix}rpc }
    patch: |
      - { op: add, path: /spec/image, value: stellar/stellar-rpc }
      - { op: add, path: /spec/version, value: "27.0.0" }
  - target: { kind: StellarNode, name: {prefix}horizon } #if horizon
    patch: | #if horizon
      - { op: add, path: /spec/image, value: stellar/stellar-horizon } #if horizon
      - { op: add, path: /spec/version, value: "27.0.0" } #if horizon

  # What all validators share.
  - target: { kind: StellarNode, name: {prefix}validator-.* }
    path: every-validator.yaml

# git ignores the directory secrets: keep a copy of it.
#
# {id} is the ID of this network. It is in fields that cannot change, such as the type of a Secret, so the
# cluster refuses another network's directory with the same names.
generatorOptions: { disableNameSuffixHash: true }
secretGenerator:
  - { name: {validator}-seed, type: stellar.org/network-{id}, envs: [secrets/{validator}.env] }
  - { name: {prefix}friendbot, type: stellar.org/network-{id}, files: [secrets/friendbot.cfg] }
  - { name: {prefix}horizon-database, type: stellar.org/network-{id}, envs: [secrets/horizon-database.env] } #if horizon
