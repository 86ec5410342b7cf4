# A StatefulSet with the label stellar.org/join has one pod, too. The webhook sees its spec, but `kubectl scale` sends an
# object without labels. So this policy refuses the second pod itself. StatefulSets cannot serve as its parameters: once
# such a policy was deleted, the API server no longer updates them (seen in Kubernetes 1.34).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: stellar-operator-scale
spec:
  failurePolicy: Fail
  matchConstraints:
    objectSelector:
      matchExpressions:
        - { key: stellar.org/joined, operator: Exists }
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
  variables:
    - name: ordinal
      expression: int(object.metadata.labels[?'apps.kubernetes.io/pod-index'].orValue('0'))
  validations:
    # The webhook copies stellar.org/distinct-seeds into this annotation of the pod template.
    - expression: >-
        variables.ordinal == 0 ||
        object.metadata.?annotations[?'stellar.org/added'].orValue('').contains('"distinctSeeds":true')
      message: a StatefulSet with the label stellar.org/join has one pod, because two with one seed harm consensus; write replicas 1 and no ordinals, or give each pod its own seed and add the annotation stellar.org/distinct-seeds=true
    - expression: variables.ordinal < 32
      message: a StatefulSet with the label stellar.org/join has at most 32 pods; write another one for the rest
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: stellar-operator-scale
spec:
  policyName: stellar-operator-scale
  validationActions: [Deny]
