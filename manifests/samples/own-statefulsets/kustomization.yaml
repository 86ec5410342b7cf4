# Four validators as plain StatefulSets, which one label connects (docs/own-statefulsets.md):
#   kubectl apply -k manifests/samples/own-statefulsets
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: stellar
resources:
  - statefulsets.yaml
patches:
  - path: pod.yaml
    target: { kind: StatefulSet }
generatorOptions: { disableNameSuffixHash: true }
configMapGenerator:
  - name: sample-core-config
    files: [stellar-core.cfg]
# These seeds are public: `stellar-core gen-seed` makes your own.
secretGenerator:
  - name: sample-core-1-seed
    literals: [seed=SDJWIY64U5ZLFDAP5GRUY2CENBVA26TTUMUCQYCS754CMOVU5MHV4CK5]
  - name: sample-core-2-seed
    literals: [seed=SALKY37S57P3LZWKTI3IKSYF3II54KRCB6HOQKSIBS4FOOLU7IYIWUHP]
  - name: sample-core-3-seed
    literals: [seed=SAAMCIO23NDUAIAX2TWJWHTYASD75HMP3DETNBTNFEEI542WDA4ICOQL]
  - name: sample-core-4-seed
    literals: [seed=SDIGUR2AO2J24Z6PU7RRNYWM4LKKCNYHEZQVL62F32WISZRJPZA2AKTG]
