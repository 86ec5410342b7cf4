# What only this cluster's validator has. Any field of a StellarNode may go here, such as storage.storageClass.
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: validator
spec:
  validatorConfig:
    history:
      # Write the name of the bucket. Others read this path at https://history.{domain}/validator-{number}/.
      commands:
        get: aws s3 cp s3://{fill_in}/validator-{number}/{0} {1}
        put: aws s3 cp {0} s3://{fill_in}/validator-{number}/{1}
