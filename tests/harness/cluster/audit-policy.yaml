apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
  # Requests of the simulated kubelets and the components. No test reads them, and they are the most.
  - level: Metadata
    userGroups: ["system:serviceaccounts"]
  - level: None
