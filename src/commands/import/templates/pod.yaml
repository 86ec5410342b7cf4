# A shell on the validator's volume, as the user of its pod.
apiVersion: v1
kind: Pod
metadata: { name: {name}-files, namespace: "{namespace}" }
spec:{placement}
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 10011001
    runAsGroup: 10011001
    fsGroup: 10011001
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: shell
      image: {image}
      command: [sleep, "604800"]
      workingDir: /data
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      volumeMounts:
        - { name: data, mountPath: /data }{mounts}
  volumes:
    - { name: data, persistentVolumeClaim: { claimName: {claim} } }{volumes}
