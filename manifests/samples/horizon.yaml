# Two Horizon servers with one database: a Deployment and a Service, at http://sample-horizon.NAMESPACE.svc:8000.
# Needs a Secret `sample-horizon-database` whose key DATABASE_URL holds the URL of a PostgreSQL database.
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: sample-horizon
spec:
  nodeType: Horizon
  network: testnet
  # This tag is assumed: look it up before you apply.
  version: "30.0.1"
  replicas: 2
  minAvailable: 1
  # On mainnet, SDF names these sizes for each pod. Without storage, the ledger is on the disk of the node.
  # resources: { requests: { cpu: "4", memory: 16G } }
  # storage: { size: 100Gi }
  horizonConfig: { databaseSecretRef: sample-horizon-database }
  # Horizon deletes older ledgers from its database: these are 30 days. Without it the database grows without end.
  env: [{ name: HISTORY_RETENTION_COUNT, value: "518400" }]
