apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sample-core-1
  labels: { stellar.org/join: sample-core-peers }
spec:
  selector:
    matchLabels: { app: sample-core-1 }
  template:
    metadata:
      labels: { app: sample-core-1 }
    spec:
      volumes:
        - { name: seed, secret: { secretName: sample-core-1-seed } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sample-core-2
  labels: { stellar.org/join: sample-core-peers }
spec:
  selector:
    matchLabels: { app: sample-core-2 }
  template:
    metadata:
      labels: { app: sample-core-2 }
    spec:
      volumes:
        - { name: seed, secret: { secretName: sample-core-2-seed } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sample-core-3
  labels: { stellar.org/join: sample-core-peers }
spec:
  selector:
    matchLabels: { app: sample-core-3 }
  template:
    metadata:
      labels: { app: sample-core-3 }
    spec:
      volumes:
        - { name: seed, secret: { secretName: sample-core-3-seed } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sample-core-4
  labels: { stellar.org/join: sample-core-peers }
spec:
  selector:
    matchLabels: { app: sample-core-4 }
  template:
    metadata:
      labels: { app: sample-core-4 }
    spec:
      volumes:
        - { name: seed, secret: { secretName: sample-core-4-seed } }
