# Tells the Prometheus operator to scrape each replica. With a plain Prometheus, scrape port 8080 of the pods at
# /metrics.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: stellar-operator
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: stellar-operator
      app.kubernetes.io/component: metrics
  # The label namespace is that of the peer group, not of the operator.
  endpoints:
    - port: metrics
      honorLabels: true
