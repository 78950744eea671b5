# A tag such as v0.2.0 builds and publishes a release. A manual run builds the same files and publishes nothing.
# docs/internals/releasing.md explains the procedure, and which parts have been tested.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions: {}

concurrency:
  group: release-${{ github.ref }}

defaults:
  run:
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    outputs:
      image: ${{ steps.image.outputs.name }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
        run: make release-version
      - name: Name the image, in lower case as registries require
        id: image
        run: echo "name=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_OUTPUT"

  build:
    needs: version
    strategy:
      # Profile-guided optimisation runs the binary, so each architecture needs a native runner.
      matrix:
        include:
          - architecture: amd64
            runner: ubuntu-24.04
          - architecture: arm64
            runner: ubuntu-24.04-arm
      fail-fast: false
    runs-on: ${{ matrix.runner }}
    # A binary that is linked with the runner's newer glibc may not start on Debian 12.
    container: rust:1.100-bookworm
    timeout-minutes: 180
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Let git read the checkout, which belongs to the runner's user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Update the libraries and CA certificates that are copied into the image
        run: apt-get update && DEBIAN_FRONTEND=noninteractive apt-get upgrade --yes
      - name: Install llvm-profdata
        # With this variable, a missing tool fails the build instead of producing a slower binary.
        run: |
          rustup component add llvm-tools
          echo "LLVM_PROFDATA=$(rustc --print sysroot)/lib/rustlib/$(rustc --print host-tuple)/bin/llvm-profdata" >>"$GITHUB_ENV"
      - run: make package
      - run: make test-image
      - uses: actions/upload-artifact@v7
        with:
          name: package-${{ matrix.architecture }}
          path: target/package
          if-no-files-found: error
          compression-level: 0
          retention-days: 7

  assemble:
    needs: [version, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Install Node.js, with which make release can download Helm
        uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/download-artifact@v8
        with:
          pattern: package-*
          merge-multiple: true
          path: target/package
      - run: make release
        env:
          IMAGE_REPOSITORY: ${{ needs.version.outputs.image }}
          SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: target/publish
          if-no-files-found: error
          compression-level: 0
          retention-days: 7

  # Only this job can write. It has no checkout, so no build script or third-party action runs with its token.
  publish:
    if: github.event_name == 'push'
    needs: [version, assemble]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    env:
      GH_REPO: ${{ github.repository }}
      GH_TOKEN: ${{ github.token }}
      IMAGE_REPOSITORY: ${{ needs.version.outputs.image }}
      TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - run: sha256sum --check --strict SHA256SUMS
      - name: Refuse to replace a release
        run: |
          released=$(gh api --paginate "repos/$GH_REPO/releases" --jq '.[].tag_name')
          if grep --quiet --line-regexp --fixed-strings "$TAG" <<<"$released"; then
            echo "Release $TAG already exists. Delete it if it is an unfinished draft; otherwise release a new version." >&2
            exit 1
          fi
      - name: Push the image
        run: |
          skopeo login --username "$GITHUB_ACTOR" --password-stdin "${IMAGE_REPOSITORY%%/*}" <<<"$GH_TOKEN"
          skopeo copy --all --preserve-digests "oci-archive:ullage-${TAG#v}.oci.tar" "docker://$IMAGE_REPOSITORY:${TAG#v}"
      - name: Create the release
        run: |
          changelog=$GITHUB_SERVER_URL/$GH_REPO/blob/$TAG/CHANGELOG.md
          gh release create "$TAG" ./* --verify-tag --title "Ullage ${TAG#v}" \
            --notes "The container image is \`$IMAGE_REPOSITORY:${TAG#v}\`. Read the [changelog]($changelog) before you upgrade."
