# The README's install on kind, and a network of Stellar's official images.
name: Acceptance

on:
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - run: make install
      - uses: helm/kind-action@v1
        with:
          cluster_name: kind
      - name: Install the operator
        run: |
          kind load image-archive target/image.tar
          kubectl create namespace stellar && kubectl apply --server-side -f manifests/install.yaml
          kubectl rollout status deployment/stellar-operator --namespace stellar
      - run: make acceptance CONTEXT=kind-kind
      - if: failure()
        run: kubectl logs --namespace stellar --selector app.kubernetes.io/name=stellar-operator --tail 200 --prefix
