# The life of a pod once it has an address. tests/harness/cluster/kubelet runs the init containers and writes their statuses,
# and all of the status of a pod with the annotation test.stellar.org/runs. Everything else is here:
#   all ordinary init containers succeeded → containers and native sidecars run → containers are ready → sidecars are
#   ready
# The last step is for connected validators: tests/harness/cluster/kubelet reports that in a condition of the pod.
# Annotations of the pod change the two delays, or make them endless ("never").
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata:
  name: pod-started
spec:
  resourceRef:
    apiGroup: v1
    kind: Pod
  selector:
    matchExpressions:
      - key: .metadata.deletionTimestamp
        operator: DoesNotExist
      - key: '.metadata.annotations["test.stellar.org/runs"] == "true" | tostring'
        operator: In
        values: ["false"]
      - key: '.status.podIP != null | tostring'
        operator: In
        values: ["true"]
      - key: '[.status.containerStatuses[]? | select(.state.running)] | length == 0 | tostring'
        operator: In
        values: ["true"]
      - key: '([.spec.initContainers[]? | select(.restartPolicy != "Always") | .name]) - ([.status.initContainerStatuses[]? | select(.state.terminated.exitCode == 0) | .name]) | length == 0 | tostring'
        operator: In
        values: ["true"]
  next:
    statusTemplate: |
      {{ $now := Now }}
      {{ $root := . }}
      conditions:
      - lastTransitionTime: {{ $now | Quote }}
        status: "True"
        reason: ""
        message: ""
        type: Initialized
      {{ if .spec.initContainers }}
      initContainerStatuses:
      {{ range $index, $item := .spec.initContainers }}
      {{ if eq ( or $item.restartPolicy "" ) "Always" }}
      - image: {{ $item.image | Quote }}
        imageID: ""
        name: {{ $item.name | Quote }}
        ready: false
        restartCount: 0
        started: true
        state:
          running:
            startedAt: {{ $now | Quote }}
      {{ else }}
      -
      {{ YAML ( index $root.status.initContainerStatuses $index ) 1 }}
      {{ end }}
      {{ end }}
      {{ end }}
      containerStatuses:
      {{ range $index, $item := .spec.containers }}
      - image: {{ $item.image | Quote }}
        imageID: ""
        name: {{ $item.name | Quote }}
        ready: false
        restartCount: 0
        started: true
        state:
          running:
            startedAt: {{ $now | Quote }}
      {{ end }}
      phase: Running
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata:
  name: pod-core-ready
spec:
  resourceRef:
    apiGroup: v1
    kind: Pod
  selector:
    matchExpressions:
      - key: .metadata.deletionTimestamp
        operator: DoesNotExist
      - key: '.status.phase == "Running" | tostring'
        operator: In
        values: ["true"]
      - key: '.metadata.annotations["test.stellar.org/runs"] == "true" | tostring'
        operator: In
        values: ["false"]
      - key: '[.status.containerStatuses[]? | select(.state.running and (.ready | not))] | length > 0 | tostring'
        operator: In
        values: ["true"]
      - key: '.metadata.annotations["test.stellar.org/core-ready-after"] == "never" | tostring'
        operator: In
        values: ["false"]
  delay:
    durationMilliseconds: 200
    durationFrom:
      expressionFrom: .metadata.annotations["test.stellar.org/core-ready-after"]
  next:
    statusTemplate: |
      {{ $now := Now }}
      {{ $root := . }}
      {{ $sidecars := false }}
      {{ range .spec.initContainers }}{{ if eq ( or .restartPolicy "" ) "Always" }}{{ $sidecars = true }}{{ end }}{{ end }}
      {{ if not $sidecars }}
      conditions:
      {{ range tuple "Ready" "ContainersReady" }}
      - lastTransitionTime: {{ $now | Quote }}
        status: "True"
        reason: ""
        message: ""
        type: {{ . }}
      {{ end }}
      {{ end }}
      containerStatuses:
      {{ range $index, $item := .spec.containers }}
      - image: {{ $item.image | Quote }}
        imageID: ""
        name: {{ $item.name | Quote }}
        ready: true
        restartCount: 0
        started: true
        state:
          running:
            startedAt: {{ ( index $root.status.containerStatuses $index ).state.running.startedAt | Quote }}
      {{ end }}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata:
  name: pod-voting
spec:
  resourceRef:
    apiGroup: v1
    kind: Pod
  selector:
    matchExpressions:
      - key: .metadata.deletionTimestamp
        operator: DoesNotExist
      - key: '.status.phase == "Running" | tostring'
        operator: In
        values: ["true"]
      - key: '[.status.containerStatuses[]? | select(.ready | not)] | length == 0 | tostring'
        operator: In
        values: ["true"]
      - key: '[.status.conditions[]? | select(.type == "Ready" and .status == "True")] | length == 0 | tostring'
        operator: In
        values: ["true"]
      - key: '[.spec.initContainers[]? | select(.restartPolicy == "Always")] | length > 0 | tostring'
        operator: In
        values: ["true"]
      - key: '.metadata.annotations["test.stellar.org/voting-after"] == "never" | tostring'
        operator: In
        values: ["false"]
      - key: '([.spec.initContainers[]? | select(.name == "render-config")] | length == 0) or ([.status.conditions[]? | select(.type == "test.stellar.org/Connected" and .status == "True")] | length > 0) | tostring'
        operator: In
        values: ["true"]
  delay:
    durationMilliseconds: 300
    durationFrom:
      expressionFrom: .metadata.annotations["test.stellar.org/voting-after"]
  next:
    statusTemplate: |
      {{ $now := Now }}
      {{ $root := . }}
      conditions:
      {{ range tuple "Ready" "ContainersReady" }}
      - lastTransitionTime: {{ $now | Quote }}
        status: "True"
        reason: ""
        message: ""
        type: {{ . }}
      {{ end }}
      {{ if .spec.initContainers }}
      initContainerStatuses:
      {{ range $index, $item := .spec.initContainers }}
      {{ if eq ( or $item.restartPolicy "" ) "Always" }}
      - image: {{ $item.image | Quote }}
        imageID: ""
        name: {{ $item.name | Quote }}
        ready: true
        restartCount: 0
        started: true
        state:
          running:
            startedAt: {{ ( index $root.status.initContainerStatuses $index ).state.running.startedAt | Quote }}
      {{ else }}
      -
      {{ YAML ( index $root.status.initContainerStatuses $index ) 1 }}
      {{ end }}
      {{ end }}
      {{ end }}
