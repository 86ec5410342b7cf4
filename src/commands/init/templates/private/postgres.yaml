# Horizon's database. Its name and label are rare, because many namespaces already have a `postgres`.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {prefix}horizon-pgsql
spec:
  serviceName: {prefix}horizon-pgsql
  persistentVolumeClaimRetentionPolicy: { whenDeleted: {retention} }
  selector:
    matchLabels: { app.kubernetes.io/name: {prefix}horizon-pgsql, stellar.org/network-id: "{id}" }
  template:
    metadata:
      # Like the Stellar nodes, this pod stays outside any service mesh.
      labels: { app.kubernetes.io/name: {prefix}horizon-pgsql, stellar.org/network-id: "{id}", sidecar.istio.io/inject: "false", istio.io/dataplane-mode: none }
      annotations: { linkerd.io/inject: disabled }
    spec:
      automountServiceAccountToken: false
      # 70 is the user postgres of the Alpine images.
      securityContext:
        runAsNonRoot: true
        runAsUser: 70
        fsGroup: 70
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: postgres
          image: {private.postgres.image}
          env:
            - { name: POSTGRES_USER, value: horizon }
            - { name: PGDATA, value: /var/lib/postgresql/data/horizon }
            - name: POSTGRES_PASSWORD
              valueFrom: { secretKeyRef: { name: {prefix}horizon-database, key: POSTGRES_PASSWORD } }
          ports: [{ name: postgres, containerPort: 5432 }]
          readinessProbe:
            exec: { command: [pg_isready, --host=127.0.0.1, --username=horizon] }
            periodSeconds: 5
            timeoutSeconds: 10
          resources:
            requests: { cpu: 50m, memory: 128Mi }
          volumeMounts:
            - { name: {database_claim}, mountPath: /var/lib/postgresql/data }
            - { name: run, mountPath: /var/run/postgresql }
            - { name: tmp, mountPath: /tmp }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
      volumes: [{ name: run, emptyDir: {} }, { name: tmp, emptyDir: {} }]
  volumeClaimTemplates:
    # The name keeps this StatefulSet from taking over the PVC that another network has left.
    - metadata: { name: {database_claim} }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
---
apiVersion: v1
kind: Service
metadata:
  name: {prefix}horizon-pgsql
spec:
  selector: { app.kubernetes.io/name: {prefix}horizon-pgsql }
  ports: [{ name: postgres, port: 5432 }]
