{{- if .Values.admissionPolicy.enabled }}
# An account that may patch webhook configurations can send every object of the cluster to a webhook of its own. The
# operator has to patch two of them, for their caBundle. This policy forbids it every other change, whatever its rights
# say.
#
# It compares fields without naming them, so it covers those of later Kubernetes versions, too.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "stellar-operator.clusterScopedName" . }}
  labels:
    {{- include "stellar-operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [admissionregistration.k8s.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE, DELETE]
        resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations]
  matchConditions:
    - name: by-the-operator
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:{{ .Release.Namespace }}:') &&
        request.userInfo.username.contains('stellar-operator')
  variables:
    - name: before
      expression: dyn(oldObject).?webhooks.orValue([])
    - name: after
      expression: dyn(object).?webhooks.orValue([])
  validations:
    - expression: request.operation == 'UPDATE'
      message: stellar-operator neither creates nor deletes webhook configurations
    - expression: >-
        request.operation != 'UPDATE' ||
        ['labels', 'annotations', 'finalizers', 'ownerReferences'].all(key,
        dyn(object.metadata)[?key] == dyn(oldObject.metadata)[?key])
      message: stellar-operator changes nothing of a webhook configuration but caBundle, and no metadata
    - expression: >-
        request.operation != 'UPDATE' || (variables.after.map(webhook, webhook.name) == variables.before.map(old, old.name) &&
        variables.after.all(webhook, variables.before.all(old, old.name != webhook.name || (webhook.size() == old.size() &&
        webhook.all(field, field == 'clientConfig' || old[?field] == webhook[?field])))))
      message: stellar-operator changes nothing of a webhook configuration but caBundle
    - expression: >-
        request.operation != 'UPDATE' || variables.after.all(webhook, variables.before.all(old, old.name != webhook.name ||
        [old, webhook].all(either, either.clientConfig.all(field,
        field == 'caBundle' || old.clientConfig[?field] == webhook.clientConfig[?field]))))
      message: stellar-operator changes nothing of a webhook's clientConfig but caBundle
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "stellar-operator.clusterScopedName" . }}
  labels:
    {{- include "stellar-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ include "stellar-operator.clusterScopedName" . }}
  validationActions: [Deny]
{{- end }}
