# The objects of manifests/samples/private-network in release 32efd4c. These seeds are public.
---
apiVersion: v1
kind: Secret
metadata: { name: validator-1-seed, namespace: stellar }
data: { STELLAR_CORE_SEED: U0FMVE9CSVU2S0ZFNk9USk02RzNYUkxaV1VKSlhXV1BNQVc2NlRVR1VaUDMySFIzQU1ZVU9RR0Y= }
---
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata: { name: validator-1, namespace: stellar }
spec:
  nodeType: Validator
  network: Sample Network ; 2026
  version: 27.1.0
  storage: { size: 10Gi }
  validatorConfig:
    seedSecretRef: validator-1-seed
    quorum: { from: Group }
    upgrades: { protocolVersion: Newest, baseReserve: 5000000 }
---
apiVersion: v1
kind: Secret
metadata: { name: validator-2-seed, namespace: stellar }
data: { STELLAR_CORE_SEED: U0JLNlBHRjRIREpPNE5WRFdTVzU3S0kzRVk0N1oyU01IV0NJNFUyU1hSRUdWWVJCSkhXMzRMSUY= }
---
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata: { name: validator-2, namespace: stellar }
spec:
  nodeType: Validator
  network: Sample Network ; 2026
  version: 27.1.0
  storage: { size: 10Gi }
  validatorConfig:
    seedSecretRef: validator-2-seed
    quorum: { from: Group }
    upgrades: { protocolVersion: Newest, baseReserve: 5000000 }
---
apiVersion: v1
kind: Secret
metadata: { name: validator-3-seed, namespace: stellar }
data: { STELLAR_CORE_SEED: U0RLVEZHQkdWSDVLM1pBVjJUVFY2UkI1RlBHUFA2N1FTNkwyVlZMSEZLNlFHSkVVVExIUkc2QkM= }
---
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata: { name: validator-3, namespace: stellar }
spec:
  nodeType: Validator
  network: Sample Network ; 2026
  version: 27.1.0
  storage: { size: 10Gi }
  validatorConfig:
    seedSecretRef: validator-3-seed
    quorum: { from: Group }
    upgrades: { protocolVersion: Newest, baseReserve: 5000000 }
---
apiVersion: v1
kind: Secret
metadata: { name: validator-4-seed, namespace: stellar }
data: { STELLAR_CORE_SEED: U0JTRTNHVjJGUUJHSVJNTUVIRkdDVVVCSTdNQktCVlNFTUVRUU9FSVNRS0JIUDVOSlpVQzRMWFo= }
---
apiVersion: stellar.org/v1alpha1
kind: StellarNode
metadata: { name: validator-4, namespace: stellar }
spec:
  nodeType: Validator
  network: Sample Network ; 2026
  version: 27.1.0
  storage: { size: 10Gi }
  validatorConfig:
    seedSecretRef: validator-4-seed
    quorum: { from: Group }
    upgrades: { protocolVersion: Newest, baseReserve: 5000000 }
