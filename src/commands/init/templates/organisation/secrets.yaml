# Apply these Secrets by hand: kubectl apply -k . #if gitops
apiVersion: kustomize.config.k8s.io/v1beta1 #if gitops
kind: Kustomization #if gitops
namespace: "{namespace}" #if gitops
nameSuffix: "-{number}" #if gitops

# git ignores the directory secrets: keep a copy of it.
#
# The type of a Secret cannot change, so the cluster refuses the seed of another directory with the same names.
generatorOptions: { disableNameSuffixHash: true }
secretGenerator:
  - { name: validator-seed, type: stellar.org/network-{id}, envs: [{secrets}seed.env] }
  - { name: validator-archive, type: stellar.org/network-{id}, envs: [{secrets}archive.env] }
