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
  - { name: {private.friendbot.image}, newTag: {private.friendbot.tag} }
  - { name: {private.postgres.image}, newTag: {private.postgres.tag} } #if horizon
patches:
  - target: { kind: StellarNode, name: {prefix}validator-.* }
    patch: |
      - { op: add, path: /spec/image, value: {private.core.image} }
      - { op: add, path: /spec/version, value: "{private.core.tag}" }
  - target: { kind: StellarNode, name: {prefix}rpc }
    patch: |
      - { op: add, path: /spec/image, value: {private.rpc.image} }
      - { op: add, path: /spec/version, value: "{private.rpc.tag}" }
  - target: { kind: StellarNode, name: {prefix}horizon } #if horizon
    patch: | #if horizon
      - { op: add, path: /spec/image, value: {private.horizon.image} } #if horizon
      - { op: add, path: /spec/version, value: "{private.horizon.tag}" } #if horizon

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
  - { name: {prefix}stellar-ledger-backup, type: stellar.org/network-{id}, envs: [secrets/backup.env] } #if backup
