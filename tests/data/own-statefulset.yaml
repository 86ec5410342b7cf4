# A StatefulSet of the shape of SDF's chart `core`: the label is on the pod template alone, the config is a ConfigMap that
# reads no variable, and the readiness probe passes without a peer. Tests replace NAME.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: NAME
  labels: { app: NAME, app.kubernetes.io/managed-by: Helm }
spec:
  replicas: 1
  podManagementPolicy: Parallel
  serviceName: NAME
  selector:
    matchLabels: { app: NAME }
  template:
    metadata:
      labels: { app: NAME, stellar.org/join: stellar-peers }
    spec:
      initContainers:
        - name: core-init
          image: stellar/stellar-core:27.1.0-3365.3589a696b.jammy
          command: [sh, -c, test -e /var/lib/stellar/stellar.db || stellar-core new-db --conf /config/stellar-core.cfg]
          volumeMounts:
            - { name: config, mountPath: /config }
            - { name: ledger, mountPath: /var/lib/stellar }
      containers:
        - name: core
          image: stellar/stellar-core:27.1.0-3365.3589a696b.jammy
          args: [run, --conf, /config/stellar-core.cfg, --console]
          ports:
            - { name: core, containerPort: 11626 }
            - { name: core-peer, containerPort: 11625 }
          readinessProbe:
            exec:
              command: [sh, -c, "true"]
          volumeMounts:
            - { name: config, mountPath: /config }
            - { name: ledger, mountPath: /var/lib/stellar }
        - name: exporter
          image: registry.k8s.io/pause:3.10.2
          ports:
            - { name: metrics, containerPort: 9473 }
      volumes:
        - name: config
          configMap: { name: NAME }
  volumeClaimTemplates:
    - metadata: { name: ledger }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 1Gi }
