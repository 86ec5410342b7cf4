{{- if .Values.monitoring.enabled }}
# Headless: Prometheus scrapes each replica, and not one that a load balancer picks.
apiVersion: v1
kind: Service
metadata:
  name: stellar-operator-metrics
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "stellar-operator.labels" . | nindent 4 }}
    app.kubernetes.io/component: metrics
spec:
  clusterIP: None
  # Scrape replicas that are not ready, too.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: stellar-operator
  ports:
    - name: metrics
      port: 8080
      targetPort: probes
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: stellar-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "stellar-operator.monitoringLabels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: stellar-operator
      app.kubernetes.io/component: metrics
  # The label namespace is that of the peer group, not of the operator.
  endpoints:
    - port: metrics
      honorLabels: true
---
# The validators of this namespace.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: stellar-validators
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "stellar-operator.monitoringLabels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: stellar-node
      app.kubernetes.io/component: validator
  podMetricsEndpoints:
    - port: health
---
# The pods of StatefulSets with the label stellar.org/join.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: stellar-joined
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "stellar-operator.monitoringLabels" . | nindent 4 }}
spec:
  selector:
    matchExpressions:
      - { key: stellar.org/joined, operator: Exists }
  podMetricsEndpoints:
    - port: stellar-health
---
# Horizon's own metrics.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: stellar-horizon
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "stellar-operator.monitoringLabels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: stellar-node
      app.kubernetes.io/component: horizon
  podMetricsEndpoints:
    - port: admin
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: stellar-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "stellar-operator.monitoringLabels" . | nindent 4 }}
spec:
  {{- .Files.Get "files/rules.yaml" | replace "docs/operations.md#" (printf "%s#" .Values.monitoring.runbooks) | nindent 2 }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: stellar-operator-dashboard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "stellar-operator.labels" . | nindent 4 }}
    # Grafana's sidecar finds the dashboard by this label.
    grafana_dashboard: "1"
data:
  stellar-operator.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
{{- end }}
