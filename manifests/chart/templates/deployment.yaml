# Two replicas: both serve the webhook. One of them leads (Lease stellar-operator-leader) and does everything else.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: stellar-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "stellar-operator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  strategy:
    rollingUpdate:
      {{- if .Values.hostNetwork }}
      # A new pod needs the ports of the old one, on a cluster with as many nodes as replicas.
      maxUnavailable: 1
      maxSurge: 0
      {{- else }}
      maxUnavailable: 0
      maxSurge: 1
      {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: stellar-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: stellar-operator
        # Outside any service mesh: the API server cannot call a webhook that requires the mesh's mTLS.
        {{- $meshLabels := dict "sidecar.istio.io/inject" "false" "istio.io/dataplane-mode" "none" }}
        {{- $commonLabels := include "stellar-operator.commonLabels" . | fromYaml }}
        {{- mergeOverwrite $meshLabels $commonLabels (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- $meshAnnotations := dict "linkerd.io/inject" "disabled" }}
        {{- mergeOverwrite $meshAnnotations (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      serviceAccountName: stellar-operator
      {{- if .Values.hostNetwork }}
      hostNetwork: true
      {{- end }}
      {{- with .Values.dnsPolicy | default (ternary "ClusterFirstWithHostNet" "" .Values.hostNetwork) }}
      dnsPolicy: {{ . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: stellar-operator
        {{- end }}
      # Longer than DRAIN_TIME (10 s): the API server keeps using its open connections.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        {{- if eq .Values.podSecurity "fixed" }}
        runAsUser: 65532
        runAsGroup: 65532
        {{- end }}
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: stellar-operator
          image: {{ include "stellar-operator.image" . }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          args: {{ prepend .Values.extraArgs "run" | toJson }}
          env:
            {{- if .Values.certManager.enabled }}
            - name: TLS_CERT_FILE
              value: /etc/stellar-operator/tls/tls.crt
            - name: TLS_KEY_FILE
              value: /etc/stellar-operator/tls/tls.key
            {{- end }}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: OPERATOR_IMAGE
              value: {{ include "stellar-operator.image" . }}
            - name: WEBHOOK_CONFIGURATION
              value: {{ include "stellar-operator.clusterScopedName" . }}
            - name: WEBHOOK_SERVICE
              value: stellar-operator-webhook
            {{- if .Values.watch.allNamespaces }}
            - name: WATCH_ALL_NAMESPACES
              value: "true"
            {{- else if .Values.watch.namespaces }}
            - name: WATCH_NAMESPACE
              value: {{ join "," .Values.watch.namespaces }}
            {{- end }}
            {{- if ne .Values.podSecurity "fixed" }}
            - name: POD_SECURITY
              value: {{ .Values.podSecurity }}
            {{- end }}
            {{- if ne (int .Values.webhookPort) 9443 }}
            - name: WEBHOOK_LISTEN
              value: "[::]:{{ .Values.webhookPort }}"
            {{- end }}
            {{- if ne (int .Values.probePort) 8080 }}
            - name: PROBE_LISTEN
              value: "[::]:{{ .Values.probePort }}"
            {{- end }}
            {{- with .Values.logLevel }}
            - name: RUST_LOG
              value: {{ . | quote }}
            {{- end }}
            {{- if ne .Values.logFormat "pretty" }}
            - name: LOG_FORMAT
              value: {{ .Values.logFormat }}
            {{- end }}
          ports:
            - name: webhook
              containerPort: {{ .Values.webhookPort }}
            - name: probes
              containerPort: {{ .Values.probePort }}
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
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- if .Values.certManager.enabled }}
          volumeMounts:
            - name: tls
              mountPath: /etc/stellar-operator/tls
              readOnly: true
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      {{- if .Values.certManager.enabled }}
      volumes:
        - name: tls
          secret:
            secretName: stellar-operator-webhook-tls
      {{- end }}
