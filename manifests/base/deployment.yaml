# Two replicas: both serve the webhook. One of them leads (Lease stellar-operator-leader) and does everything else.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: stellar-operator
spec:
  replicas: 2
  strategy:
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: stellar-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: stellar-operator
        # Outside any service mesh: the API server cannot call a webhook that requires the mesh's mTLS.
        sidecar.istio.io/inject: "false"
        istio.io/dataplane-mode: none
      annotations:
        linkerd.io/inject: disabled
    spec:
      serviceAccountName: stellar-operator
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: stellar-operator
      # Longer than DRAIN_TIME (10 s): the API server keeps using its open connections.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: stellar-operator
          image: stellar-operator:0.1.0
          args: [run]
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # kustomize copies all three from where they are set: manifests/transformers, names.yaml.
            - name: OPERATOR_IMAGE
              value: stellar-operator:0.1.0
            - name: WEBHOOK_CONFIGURATION
              value: stellar-operator
            - name: WEBHOOK_SERVICE
              value: stellar-operator-webhook
          ports:
            - name: webhook
              containerPort: 9443
            - name: probes
              containerPort: 8080
          livenessProbe:
            httpGet:
              path: /healthz
              port: probes
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: probes
            periodSeconds: 2
          resources:
            requests:
              cpu: 50m
              memory: 64Mi
            limits:
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
