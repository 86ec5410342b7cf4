# A bound pod gets an address, and another one each time it is created again: real clusters rarely reuse addresses.
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata:
  name: pod-address
spec:
  resourceRef:
    apiGroup: v1
    kind: Pod
  selector:
    matchExpressions:
      - key: .metadata.deletionTimestamp
        operator: DoesNotExist
      - key: .status.podIP
        operator: DoesNotExist
  next:
    statusTemplate: |
      {{ $now := Now }}
      {{ $ip := printf "10.%d.%d.%d" (randInt 1 250) (randInt 0 256) (randInt 2 255) }}
      {{/* The operator asks the sidecars of pods with these labels, so their addresses must be this machine's own. */}}
      {{ range $name, $_ := .metadata.labels }}
      {{ if has $name (list "app.kubernetes.io/instance" "stellar.org/join" "stellar.org/joined" "apps.kubernetes.io/pod-index") }}
      {{ $ip = regexReplaceAll "^[0-9]+" $ip "127" }}
      {{ end }}{{ end }}
      {{/* The API server's proxy, which leads to the operator's own pods, refuses loopback. */}}
      {{ range $name, $_ := .metadata.annotations }}{{ if eq $name "test.stellar.org/runs" }}
      {{ $ip = regexReplaceAll "^127" $ip "10" }}
      {{ end }}{{ end }}
      conditions:
      - lastTransitionTime: {{ $now | Quote }}
        status: {{ if .spec.initContainers }}"False"{{ else }}"True"{{ end }}
        {{ if .spec.initContainers }}
        reason: ContainersNotInitialized
        message: 'containers with incomplete status: [{{ range .spec.initContainers }} {{ .name }} {{ end }}]'
        {{ end }}
        type: Initialized
      {{ range tuple "Ready" "ContainersReady" }}
      - lastTransitionTime: {{ $now | Quote }}
        status: "False"
        reason: ContainersNotReady
        type: {{ . }}
      {{ end }}
      {{ if .spec.initContainers }}
      initContainerStatuses:
      {{ range .spec.initContainers }}
      - image: {{ .image | Quote }}
        imageID: ""
        name: {{ .name | Quote }}
        ready: false
        restartCount: 0
        started: false
        state:
          waiting:
            reason: PodInitializing
      {{ end }}
      {{ end }}
      {{ $waiting := "ContainerCreating" }}
      {{ if .spec.initContainers }}{{ $waiting = "PodInitializing" }}{{ end }}
      containerStatuses:
      {{ range .spec.containers }}
      - image: {{ .image | Quote }}
        imageID: ""
        name: {{ .name | Quote }}
        ready: false
        restartCount: 0
        started: false
        state:
          waiting:
            reason: {{ $waiting }}
      {{ end }}
      hostIP: {{ NodeIPWith .spec.nodeName | Quote }}
      hostIPs:
      - ip: {{ NodeIPWith .spec.nodeName | Quote }}
      podIP: {{ $ip | Quote }}
      podIPs:
      - ip: {{ $ip | Quote }}
      phase: Pending
      startTime: {{ $now | Quote }}
