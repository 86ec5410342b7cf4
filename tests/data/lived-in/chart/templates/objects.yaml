apiVersion: apps/v1
kind: StatefulSet
metadata: { name: shop-postgres, namespace: stellar }
spec:
  replicas: 0
  serviceName: shop-postgres
  selector: { matchLabels: { app.kubernetes.io/name: postgres } }
  template:
    metadata: { labels: { app.kubernetes.io/name: postgres } }
    spec: { containers: [{ name: main, image: example.org/mine }] }
---
apiVersion: v1
kind: Secret
metadata: { name: backup, namespace: stellar }
stringData: { password: mine }
---
apiVersion: v1
kind: Secret
metadata: { name: postgres, namespace: stellar }
stringData: { password: mine }
