# The requests that the API server sends to the operator. caBundle is missing here: the operator, or cert-manager, sets
# it and keeps it right.
#
# An update that changes nothing that we check is not sent. So while the operator is down, scaling, annotating,
# finalizers and the deletion of a namespace still work. An outage blocks only new StellarNodes and changes of their
# specs.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  {{- include "stellar-operator.webhookConfigurationMetadata" . | nindent 2 }}
webhooks:
  - name: stellarnodes.mutate.stellar.org
    clientConfig: &mutate
      service:
        name: stellar-operator-webhook
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /mutate
    rules:
      - apiGroups: [stellar.org]
        apiVersions: [v1alpha1]
        operations: [CREATE, UPDATE]
        resources: [stellarnodes]
        scope: Namespaced
    namespaceSelector: &namespaces
      {{- include "stellar-operator.namespaceSelector" . | nindent 6 }}
    matchConditions:
      - name: spec-or-annotations-changed
        expression: >-
          request.operation == 'CREATE' ||
          (!has(object.metadata.deletionTimestamp) &&
          (object.spec != oldObject.spec ||
          object.metadata.?labels.orValue({}).exists(key, (key + ' ' + object.metadata.labels[key]).matches('S[A-D][A-Z2-7]{48}')) ||
          object.metadata.?annotations.orValue({}) != oldObject.metadata.?annotations.orValue({})))
    # The controller supplies the same defaults, so an outage of the webhook blocks nothing here.
    failurePolicy: Ignore
    reinvocationPolicy: IfNeeded
    matchPolicy: Equivalent
    sideEffects: None
    timeoutSeconds: 2
    admissionReviewVersions: [v1]
  - name: statefulsets.mutate.stellar.org
    clientConfig: *mutate
    rules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [statefulsets]
        scope: Namespaced
    namespaceSelector: *namespaces
    matchConditions:
      # No objectSelector finds a label of the pod template.
      - name: of-a-validator
        expression: >-
          [object, oldObject].exists(set, set != null && (
          'stellar.org/join' in set.metadata.?labels.orValue({}) ||
          'stellar.org/held' in set.metadata.?annotations.orValue({}) ||
          set.spec.template.?metadata.?labels.orValue({}).exists(key, key in ['stellar.org/join', 'stellar.org/joined']) ||
          (set.metadata.?labels[?'app.kubernetes.io/name'].orValue('') == 'stellar-node' &&
          set.metadata.?labels[?'app.kubernetes.io/component'].orValue('') == 'validator')))
      # Without this, scaling or annotating an older StatefulSet would change its template and restart its validator.
      - name: template-or-join-changed
        expression: >-
          request.operation == 'CREATE' || object.spec.template != oldObject.spec.template ||
          ['stellar.org/join', 'stellar.org/joined'].exists(key,
          object.metadata.?labels[?key] != oldObject.metadata.?labels[?key]) ||
          ('stellar.org/joined' in object.metadata.?labels.orValue({}) &&
          object.metadata.?annotations != oldObject.metadata.?annotations) ||
          ('stellar.org/held' in oldObject.metadata.?annotations.orValue({}) &&
          (object.spec.updateStrategy != oldObject.spec.updateStrategy || object.metadata.?labels != oldObject.metadata.?labels))
    failurePolicy: Ignore
    reinvocationPolicy: IfNeeded
    matchPolicy: Equivalent
    sideEffects: None
    timeoutSeconds: 2
    admissionReviewVersions: [v1]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  {{- include "stellar-operator.webhookConfigurationMetadata" . | nindent 2 }}
webhooks:
  - name: stellarnodes.validate.stellar.org
    clientConfig: &validate
      service:
        name: stellar-operator-webhook
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /validate
    rules:
      - apiGroups: [stellar.org]
        apiVersions: [v1alpha1]
        operations: [CREATE, UPDATE]
        resources: [stellarnodes]
        scope: Namespaced
    namespaceSelector: &namespaces
      {{- include "stellar-operator.namespaceSelector" . | nindent 6 }}
    matchConditions:
      - name: spec-changed
        expression: >-
          request.operation == 'CREATE' ||
          (!has(object.metadata.deletionTimestamp) && object.spec != oldObject.spec)
    # While we are down, only our own kind is blocked.
    failurePolicy: Fail
    matchPolicy: Equivalent
    sideEffects: None
    timeoutSeconds: 3
    admissionReviewVersions: [v1]
  - name: statefulsets.validate.stellar.org
    clientConfig: *validate
    rules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [statefulsets]
        scope: Namespaced
    namespaceSelector: *namespaces
    matchConditions:
      # No objectSelector finds a label of the pod template.
      - name: of-a-validator
        expression: >-
          [object, oldObject].exists(set, set != null && (
          'stellar.org/join' in set.metadata.?labels.orValue({}) ||
          set.spec.template.?metadata.?labels.orValue({}).exists(key, key in ['stellar.org/join', 'stellar.org/joined']) ||
          (set.metadata.?labels[?'app.kubernetes.io/name'].orValue('') == 'stellar-node' &&
          set.metadata.?labels[?'app.kubernetes.io/component'].orValue('') == 'validator')))
      - name: template-or-peer-port-changed-or-pods-added
        expression: >-
          request.operation == 'CREATE' ||
          (!has(object.metadata.deletionTimestamp) &&
          (object.spec.template != oldObject.spec.template ||
          ['stellar.org/join', 'stellar.org/joined'].exists(key,
          object.metadata.?labels[?key] != oldObject.metadata.?labels[?key]) ||
          ('stellar.org/joined' in object.metadata.?labels.orValue({}) &&
          (object.metadata.?annotations != oldObject.metadata.?annotations ||
          object.metadata.?labels != oldObject.metadata.?labels)) ||
          (object.spec.?replicas.orValue(1) > 1 && object.spec.?replicas.orValue(1) > oldObject.spec.?replicas.orValue(1)) ||
          object.metadata.?annotations[?'stellar.org/peer-port'].orValue('') !=
          oldObject.metadata.?annotations[?'stellar.org/peer-port'].orValue('')))
    failurePolicy: Ignore
    matchPolicy: Equivalent
    sideEffects: None
    timeoutSeconds: 3
    admissionReviewVersions: [v1]
  # For warnings alone: a deletion waits at most a second, and succeeds without the operator. That of a whole namespace
  # is not sent.
  - name: deletions.validate.stellar.org
    clientConfig: *validate
    rules:
      - apiGroups: [stellar.org]
        apiVersions: [v1alpha1]
        operations: [DELETE]
        resources: [stellarnodes]
        scope: Namespaced
    namespaceSelector: *namespaces
    matchConditions:
      - name: of-a-running-validator-by-a-user
        expression: >-
          oldObject != null && oldObject.spec.nodeType == 'Validator' && !oldObject.spec.?suspended.orValue(false) &&
          !request.userInfo.username.startsWith('system:serviceaccount:kube-system:') &&
          request.userInfo.username != 'system:kube-controller-manager'
    failurePolicy: Ignore
    matchPolicy: Equivalent
    sideEffects: None
    timeoutSeconds: 1
    admissionReviewVersions: [v1]
