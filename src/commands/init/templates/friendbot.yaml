# Friendbot funds new accounts from the root account. Once it is available, the whole network is usable.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: friendbot
spec:
  strategy: { type: Recreate }
  selector:
    matchLabels: { app.kubernetes.io/name: friendbot }
  template:
    metadata:
      labels: { app.kubernetes.io/name: friendbot }
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: { type: RuntimeDefault }
      initContainers:
        # Friendbot exits while it cannot pay. A Service accepts connections once a pod behind it is ready.
        - name: wait
          image: stellar/friendbot
          command:
            - bash
            - -c
            - |
              until (: </dev/tcp/rpc/8000) 2>/dev/null; do sleep 1; done
              until (: </dev/tcp/horizon/8000) 2>/dev/null; do sleep 1; done #if horizon
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
      containers:
        - name: friendbot
          image: stellar/friendbot
          args: [--conf, /etc/friendbot/friendbot.cfg]
          ports: [{ name: http, containerPort: 8004 }]
          # It has no health path, and listens only once it can pay.
          readinessProbe: { tcpSocket: { port: http }, periodSeconds: 1 }
          resources:
            requests: { cpu: 10m, memory: 32Mi }
          volumeMounts: [{ name: config, mountPath: /etc/friendbot, readOnly: true }]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
      volumes: [{ name: config, secret: { secretName: friendbot } }]
---
apiVersion: v1
kind: Service
metadata:
  name: friendbot
spec:
  selector: { app.kubernetes.io/name: friendbot }
  ports: [{ name: http, port: 8004 }]
