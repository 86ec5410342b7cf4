# The overlay `namespace` without its Namespace object, for a namespace that already runs other pods. The namespace keeps
# its Pod Security labels, so pods that do not meet the `restricted` standard can still restart.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../namespace
patches:
  - patch: |
      $patch: delete
      apiVersion: v1
      kind: Namespace
      metadata: { name: stellar }
