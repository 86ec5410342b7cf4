# What only this cluster's validator has. Any field of a StellarNode may go here.
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: validator
spec:
  storage:
    # `kubectl get storageclass` lists them. SDF recommends 10,000 IOPS, and a PVC keeps its class.
    storageClass: {fill_in}
  validatorConfig:
    # nameSuffix does not reach the references to the Secrets of another kustomization. #if gitops
    seedSecretRef: validator-seed-{number} #if gitops
    history:
      credentialsSecretRef: validator-archive-{number} #if gitops
      # Write the name of the bucket. Others read this path at https://history.{domain}/{archives}validator-{number}/.
      commands:
        get: aws s3 cp s3://{fill_in}/{archives}validator-{number}/{0} {1}
        put: aws s3 cp {0} s3://{fill_in}/{archives}validator-{number}/{1}
