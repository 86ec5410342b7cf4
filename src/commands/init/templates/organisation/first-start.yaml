# validator-1 with a quorum set that lacks the other two. Apply it to the first cluster only, in place of cluster-1.
#
# The set of the base needs two of your validators, and one that has not caught up sends no votes. So three new ones
# would wait for each other. With this set the first catches up alone, and the other two then have its votes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../cluster-1
patches:
  - { path: validator.yaml, target: { kind: StellarNode } }
