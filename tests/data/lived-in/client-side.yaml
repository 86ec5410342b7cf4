apiVersion: v1
kind: Namespace
metadata: { name: stellar, labels: { team: payments }, annotations: { owner: payments } }
---
apiVersion: v1
kind: Namespace
metadata: { name: argocd, labels: { team: platform } }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: argocd-cm, namespace: argocd, labels: { app.kubernetes.io/part-of: argocd } }
data: { url: "https://argocd.example.org" }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: postgres, namespace: stellar }
spec:
  replicas: 0
  serviceName: postgres
  selector: { matchLabels: { app: postgres } }
  template:
    metadata: { labels: { app: postgres } }
    spec: { containers: [{ name: main, image: example.org/mine }] }
---
apiVersion: v1
kind: Service
metadata: { name: postgres, namespace: stellar }
spec: { selector: { app: postgres }, ports: [{ name: main, port: 5432 }] }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data-postgres-0, namespace: stellar }
spec: { storageClassName: "", accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
---
apiVersion: v1
kind: Secret
metadata: { name: core-1-seed, namespace: stellar }
stringData: { seed: mine }
