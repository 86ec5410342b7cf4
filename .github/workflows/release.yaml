# Publishes a tag. CONTRIBUTING.md names the variable and the secrets that it needs.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  RELEASE_IMAGE: ${{ vars.RELEASE_IMAGE }}
  RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}

jobs:
  build:
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check the tag and the name of the image
        run: |
          grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml || { echo "Cargo.toml has another version than the tag" >&2; exit 1; }
          test -n "$RELEASE_IMAGE" || { echo "set the repository variable RELEASE_IMAGE" >&2; exit 1; }
      - uses: actions/setup-go@v5
        with:
          go-version-file: tests/harness/cluster/go.mod
          cache: false
      - uses: mamba-org/setup-micromamba@v2
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      # A program needs the C library that it was linked with. The runner has glibc 2.39, and Debian 11 has 2.31.
      # Rust has no image for Debian 11, so the container uses the runner's toolchain.
      - name: Build the program with an old C library
        run: |
          docker run --rm --user "$(id -u):$(id -g)" --volume "$PWD:/build" --workdir /build \
            --volume "$(rustc --print sysroot):/usr/local:ro" --env CARGO_HOME=/tmp/cargo \
            --env "STELLAR_OPERATOR_REVISION=${GITHUB_SHA:0:12}" docker.io/library/buildpack-deps:bullseye \
            image/cargo build --package stellar-k8s --profile dist --locked
      - run: make release
        env:
          STELLAR_OPERATOR_BIN: target/dist/stellar-operator
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: dist

  acceptance:
    uses: ./.github/workflows/acceptance.yaml

  publish:
    needs: [build, acceptance]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
      - name: Push the image for both architectures, and the chart
        env:
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          image=$RELEASE_IMAGE:${GITHUB_REF_NAME#v}
          docker login "${RELEASE_IMAGE%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_PASSWORD"
          for architecture in amd64 arm64; do
            (cd "$architecture" && sha256sum --check --strict --quiet SHA256SUMS)
            docker load --input "$architecture"/*.image.tar
            docker tag "$image" "$image-$architecture"
            docker push "$image-$architecture"
          done
          docker manifest create "$image" "$image-amd64" "$image-arm64"
          docker manifest push "$image"
          helm push amd64/stellar-operator-*.tgz "oci://${RELEASE_IMAGE%/*}/charts"
      - name: Publish the program and the manifests
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          cp arm64/*-linux-arm64.* amd64/
          cp arm64/stellar-peers.yaml amd64/stellar-peers-arm64.yaml
          cd amd64
          rm SHA256SUMS
          sha256sum -- * >../SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes -- * ../SHA256SUMS
