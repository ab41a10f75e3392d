name: release

on:
  push:
    tags: ["v*"]
  # A rehearsal: it tests and builds, and publishes nothing.
  workflow_dispatch:

permissions: {}

defaults:
  run:
    shell: bash

jobs:
  names:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    outputs:
      version: ${{ steps.names.outputs.version }}
      image: ${{ steps.names.outputs.image }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Check the version and name the image
        id: names
        run: |
          version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"$/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_TYPE" = tag ] && [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has $version. Tag v$version, or change the version."
            exit 1
          fi
          if ! grep -qxF "## $version" CHANGELOG.md; then
            echo "::error::CHANGELOG.md has no heading '## $version'. Add one, with the notes of the release."
            exit 1
          fi
          echo "version=$version" >>"$GITHUB_OUTPUT"
          echo "image=ghcr.io/$GITHUB_REPOSITORY" | tr '[:upper:]' '[:lower:]' >>"$GITHUB_OUTPUT"

  tests:
    needs: names
    uses: ./.github/workflows/tests.yml
    permissions:
      contents: read

  # It restores no cache, so that nothing from another run can get into a release.
  build:
    needs: names
    strategy:
      fail-fast: false
      matrix:
        include:
          # On the runner's own Ubuntu, the program would need too new a glibc.
          - { runner: ubuntu-24.04, container: "docker.io/library/rust:1.100-bookworm" }
          - { runner: ubuntu-24.04-arm, container: "docker.io/library/rust:1.100-bookworm" }
          - { runner: macos-15-intel, options: --archive-only }
          - { runner: macos-15, options: --archive-only }
    name: build (${{ matrix.runner }})
    runs-on: ${{ matrix.runner }}
    container: ${{ matrix.container }}
    timeout-minutes: 180
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # Only conda-forge's Helm and Kustomize come with the licences of their modules.
      - if: runner.os == 'Linux'
        uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - if: runner.os == 'macOS'
        run: |
          rustup toolchain install 1.100 --profile minimal
          rustup default 1.100
      # Homebrew has no package for Intel Macs.
      - if: runner.os == 'macOS'
        name: Install protoc
        working-directory: ${{ runner.temp }}
        env:
          URL: https://github.com/protocolbuffers/protobuf/releases/download/v33.0/protoc-33.0-osx-universal_binary.zip
          SHA256: 88c0a52f048827d6892cd3403e3ae4181208ab261f93428c86d1736f536a60ec
        run: |
          curl -fsSL --max-time 600 "$URL" -o protoc.zip
          echo "$SHA256  protoc.zip" | shasum -a 256 --check
          unzip -q protoc.zip -d protoc
          echo "$PWD/protoc/bin" >>"$GITHUB_PATH"
      - name: Build
        env:
          IMAGE: ${{ needs.names.outputs.image }}
          URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/v${{ needs.names.outputs.version }}
        run: cargo xtask release --output target/publish --image "$IMAGE" --base-url "$URL" ${{ matrix.options }}
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: release-${{ matrix.runner }}
          path: target/publish
          if-no-files-found: error
          retention-days: 7

  # The only job that may write. It runs no program that the other jobs have built.
  publish:
    if: github.event_name == 'push'
    needs: [names, tests, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write # the release
      packages: write # the image and the chart
      id-token: write # the certificate that signs the provenance
      attestations: write
    env:
      VERSION: ${{ needs.names.outputs.version }}
      IMAGE: ${{ needs.names.outputs.image }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          sparse-checkout: CHANGELOG.md
          sparse-checkout-cone-mode: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: release-*
          path: parts
      - name: Collect the files and their sums
        run: |
          mkdir files
          # Several builds write install.sh and the chart, with the same content. One copy stays.
          for part in parts/*; do
            (cd "$part" && sha256sum --check --quiet SHA256SUMS)
            mv "$part"/install.sh "$part"/picket-* files
          done
          cd files
          sha256sum install.sh picket-* >SHA256SUMS
      - name: Sign in to the registry
        env:
          TOKEN: ${{ github.token }}
        run: |
          printenv TOKEN | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          printenv TOKEN | helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
      - name: Push the image
        id: image
        run: |
          buildah manifest create picket
          for architecture in amd64 arm64; do
            buildah manifest add picket "oci-archive:$PWD/files/picket-$VERSION-image-$architecture.tar"
          done
          buildah manifest push --all --digestfile digest picket "docker://$IMAGE:$VERSION"
          echo "digest=$(cat digest)" >>"$GITHUB_OUTPUT"
      - name: Push the chart
        run: helm push "files/picket-$VERSION.tgz" "oci://$IMAGE/charts"
      - name: Sign the image's provenance
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true
          create-storage-record: false
      - name: Sign the files' provenance
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: files/*
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v heading="## $VERSION" '/^## / { inside = ($0 == heading); next } inside' CHANGELOG.md >notes.md
          case $VERSION in *-*) prerelease=true ;; *) prerelease=false ;; esac
          gh release create "v$VERSION" files/* --repo "$GITHUB_REPOSITORY" --verify-tag \
            --title "Picket $VERSION" --notes-file notes.md --prerelease="$prerelease"
