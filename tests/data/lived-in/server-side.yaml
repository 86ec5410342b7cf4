apiVersion: apps/v1
kind: StatefulSet
metadata: { name: core-1, namespace: stellar }
spec:
  replicas: 0
  serviceName: core-1
  selector: { matchLabels: { app: core-1 } }
  template:
    metadata: { labels: { app: core-1 } }
    spec: { containers: [{ name: main, image: example.org/mine }] }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: core-config, namespace: stellar }
data: { stellar-core.cfg: mine }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: stellar, namespace: stellar }
spec: { defaultBackend: { service: { name: shop, port: { number: 80 } } } }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: core, namespace: stellar }
spec: { maxUnavailable: 1, selector: { matchLabels: { app: core-1 } } }
