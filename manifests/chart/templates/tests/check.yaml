# `helm test` checks that the image runs here like the operator's pods, and that it knows the StellarNodes of this
# chart's CustomResourceDefinition. The image contains only the program, so the program checks a sample. Readiness shows
# whether the operator serves: `helm install --wait` waits for it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: stellar-operator-check
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "stellar-operator.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  validator.yaml: |
    {{- .Files.Get "files/validator.yaml" | nindent 4 }}
---
apiVersion: v1
kind: Pod
metadata:
  name: stellar-operator-check
  namespace: {{ .Release.Namespace }}
  labels:
    {{- /* Not the name of the operator's pods: the Service must not send reviews here. */}}
    app.kubernetes.io/name: stellar-operator-check
    app.kubernetes.io/instance: {{ .Release.Name }}
    {{- with include "stellar-operator.commonLabels" . }}
    {{- . | nindent 4 }}
    {{- end }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    {{- if eq .Values.podSecurity "fixed" }}
    runAsUser: 65532
    runAsGroup: 65532
    {{- end }}
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: check
      image: {{ include "stellar-operator.image" . }}
      {{- with .Values.image.pullPolicy }}
      imagePullPolicy: {{ . }}
      {{- end }}
      args: [check, /samples/validator.yaml]
      {{- with .Values.resources }}
      resources:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts:
        - name: samples
          mountPath: /samples
          readOnly: true
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
  volumes:
    - name: samples
      configMap:
        name: stellar-operator-check
