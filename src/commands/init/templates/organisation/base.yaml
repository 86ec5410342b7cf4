# What the validators of {domain} share. Apply an overlay, and never this directory.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - validator.yaml
  - peers.yaml
configurations: [references.yaml]
