# What the four share. Nothing here is for the operator.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: every-validator
spec:
  serviceName: sample-core
  podManagementPolicy: Parallel
  template:
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: stellar-core
          image: stellar/stellar-core:27.1.0-3365.3589a696b.jammy
          workingDir: /data
          command:
            - sh
            - -ec
            - |
              { echo "NODE_SEED=\"$(cat /seed/seed)\""; cat /config/stellar-core.cfg; } >/tmp/core.cfg
              test -e stellar.db || stellar-core new-db --conf /tmp/core.cfg
              exec stellar-core run --conf /tmp/core.cfg --console
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: ledger, mountPath: /data }
            - { name: config, mountPath: /config }
            - { name: seed, mountPath: /seed }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: config, configMap: { name: sample-core-config } }
        - { name: tmp, emptyDir: { medium: Memory } }
  volumeClaimTemplates:
    - metadata: { name: ledger }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
