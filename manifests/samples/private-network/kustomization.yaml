# A private network of four validators in the namespace stellar, as docs/first-network.md describes it:
#   kubectl apply -k manifests/samples/private-network
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: stellar
resources:
  - validators.yaml
patches:
  - path: network.yaml
    target: { kind: StellarNode }
generatorOptions: { disableNameSuffixHash: true }
secretGenerator:
  - name: sample-validator-1-seed
    envs: [seeds/validator-1.env]
  - name: sample-validator-2-seed
    envs: [seeds/validator-2.env]
  - name: sample-validator-3-seed
    envs: [seeds/validator-3.env]
  - name: sample-validator-4-seed
    envs: [seeds/validator-4.env]
