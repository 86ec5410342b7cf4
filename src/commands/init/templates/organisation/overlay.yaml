# validator-{number} of {domain}, at core-{number}.{hosts}. Apply it to one cluster only: kubectl apply -k . #if no gitops
# validator-{number} of {domain}, at core-{number}.{hosts}. Apply it to one cluster only. #if gitops
# Its Secrets are not in git: kubectl apply -k secrets #if gitops
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: "{namespace}"
nameSuffix: "-{number}"
resources:
  - ../base
patches:
  - path: validator.yaml
