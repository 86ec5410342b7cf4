apiVersion: v2
name: stellar-operator
description: "Connects Stellar validators on Kubernetes: admission webhook, peer discovery, StellarNode controller"
type: application
# Both are the version of the crate: chart, CustomResourceDefinition and image belong together.
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.32.0-0"
keywords: [stellar, stellar-core, validator, horizon, stellar-rpc, operator]
maintainers:
  - name: The maintainers of stellar-operator
# Three validators that know each other. The picture is part of the address, so it is loaded from nowhere.
icon: "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 32 32'%3E%3Cpath d='M16 7 6 24h20z' fill='none' stroke='%23666' stroke-width='2'/%3E%3Cg fill='%230a7'%3E%3Ccircle cx='16' cy='7' r='5'/%3E%3Ccircle cx='6' cy='24' r='5'/%3E%3Ccircle cx='26' cy='24' r='5'/%3E%3C/g%3E%3C/svg%3E"
