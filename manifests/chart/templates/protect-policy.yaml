{{- if .Values.admissionPolicy.enabled }}
# Only the operator replaces the pods of a StatefulSet with stellar.org/protect. The webhook sets OnDelete for that, and notes
# the earlier strategy in stellar.org/held. This policy keeps both while the webhook is down.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "stellar-operator.protectName" . }}
  labels:
    {{- include "stellar-operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      {{- include "stellar-operator.namespaceSelector" . | nindent 6 }}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets]
  # Each is a pair: the new object, and the stored one.
  variables:
    - name: held
      expression: >-
        [object, oldObject].map(set, set.metadata.?annotations[?'stellar.org/held'].orValue('').startsWith('{'))
    - name: asks
      expression: >-
        [object, oldObject].map(set,
        set.metadata.?labels[?'app.kubernetes.io/managed-by'].orValue('') != 'stellar-operator' &&
        ('stellar.org/join' in set.metadata.?labels.orValue({}) ||
        'stellar.org/join' in set.spec.template.?metadata.?labels.orValue({})) &&
        (set.metadata.?annotations[?'stellar.org/protect'].orValue('') == 'true' ||
        set.spec.template.?metadata.?annotations[?'stellar.org/protect'].orValue('') == 'true'))
  validations:
    - expression: "!variables.held[0] || object.spec.updateStrategy.type == 'OnDelete'"
      message: stellar.org/protect needs updateStrategy OnDelete; remove that field from your manifest, or wait until the webhook of stellar-operator is back
    - expression: >-
        variables.held[0] || !variables.held[1] ||
        (!variables.asks[0] && object.spec.template == oldObject.spec.template &&
        oldObject.status.?observedGeneration.orValue(0) == oldObject.metadata.generation &&
        oldObject.status.?updatedReplicas.orValue(0) == oldObject.status.?replicas.orValue(0))
      message: stellar-operator still replaces the pods of this StatefulSet; keep the annotation stellar.org/held, or wait until its webhook is back
    - expression: >-
        variables.held[0] || !variables.asks[0] || (variables.asks[1] && object.spec.template == oldObject.spec.template)
      message: the webhook of stellar-operator could not apply stellar.org/protect; run `stellar-operator check` on this manifest, or wait until the webhook is back
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "stellar-operator.protectName" . }}
  labels:
    {{- include "stellar-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ include "stellar-operator.protectName" . }}
  validationActions: [Deny]
{{- end }}
