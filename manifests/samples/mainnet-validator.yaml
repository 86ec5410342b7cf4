# A validator of mainnet. Replace the home domain, and choose the organisations that you trust.
# For three validators with archives, see docs/organisation.md.
# Needs a Secret `sample-mainnet-1-seed` whose key STELLAR_CORE_SEED holds the validator's secret seed (S…).
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata:
  name: sample-mainnet-1
spec:
  nodeType: Validator
  network: mainnet
  version: 30.0.0-3642.0e49751aa.noble
  # Add a storageClass with 10,000 IOPS. A PVC keeps its class, and a new EKS cluster has no default.
  storage: { size: 100Gi }
  # This fits the machine that SDF recommends, with 8 CPUs and 16 GB.
  resources:
    requests: { cpu: "6", memory: 12Gi }
    limits: { memory: 16Gi }
  validatorConfig:
    seedSecretRef: sample-mainnet-1-seed
    homeDomain: stellar.example.org
    # With SDF alone your validator follows SDF, and halts if two of its three validators are down. Before others depend
    # on yours, add at least two more organisations with three validators each, and remove UNSAFE_QUORUM. SDF's example
    # for mainnet names some: docs/examples/pubnet-validator-full in github.com/stellar/packages.
    quorumSet: |
      UNSAFE_QUORUM=true

      [[HOME_DOMAINS]]
      HOME_DOMAIN="stellar.example.org"
      QUALITY="MEDIUM"

      [[HOME_DOMAINS]]
      HOME_DOMAIN="www.stellar.org"
      QUALITY="HIGH"

      [[VALIDATORS]]
      NAME="sdf1"
      HOME_DOMAIN="www.stellar.org"
      PUBLIC_KEY="GCGB2S2KGYARPVIA37HYZXVRM2YZUEXA6S33ZU5BUDC6THSB62LZSTYH"
      ADDRESS="core-live-a.stellar.org:11625"
      HISTORY="curl -sf https://history.stellar.org/prd/core-live/core_live_001/{0} -o {1}"

      [[VALIDATORS]]
      NAME="sdf2"
      HOME_DOMAIN="www.stellar.org"
      PUBLIC_KEY="GCM6QMP3DLRPTAZW2UZPCPX2LF3SXWXKPMP3GKFZBDSF3QZGV2G5QSTK"
      ADDRESS="core-live-b.stellar.org:11625"
      HISTORY="curl -sf https://history.stellar.org/prd/core-live/core_live_002/{0} -o {1}"

      [[VALIDATORS]]
      NAME="sdf3"
      HOME_DOMAIN="www.stellar.org"
      PUBLIC_KEY="GABMKJM6I25XI4K7U6XWMULOUQIQ27BCTMLS6BYYSOWKTBUXVRJSXHYQ"
      ADDRESS="core-live-c.stellar.org:11625"
      HISTORY="curl -sf https://history.stellar.org/prd/core-live/core_live_003/{0} -o {1}"
