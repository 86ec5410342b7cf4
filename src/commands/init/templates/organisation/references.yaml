# Tells kustomize where these files name objects and images, so that an overlay's nameSuffix and images reach them.
nameReference:
  - kind: Secret
    fieldSpecs:
      - { kind: StellarNode, path: spec/validatorConfig/seedSecretRef }
      - { kind: StellarNode, path: spec/validatorConfig/history/credentialsSecretRef }
  - kind: StellarNode
    fieldSpecs:
      - { kind: Service, path: spec/selector/app.kubernetes.io\/instance }
images:
  - { kind: StellarNode, path: spec/image }
# A label that an overlay adds to the Service's selector must reach the pod too.
commonLabels:
  - { kind: StellarNode, path: spec/podLabels, create: true }
