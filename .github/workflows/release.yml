# Tests, builds, signs and publishes a version. contributing/release.md lists the required variables and secrets.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  IMAGE: ${{ vars.REGISTRY }}/${{ vars.IMAGE_REPOSITORY }}
  REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}
  # The version in tests/go/control-plane/go.mod.
  HELM_VERSION: v4.3.1

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      version: ${{ steps.version.outputs.version }}
      time: ${{ steps.version.outputs.time }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Check the variables and secrets
        env:
          IS_SET: >-
            {
              "REGISTRY": ${{ vars.REGISTRY != '' }},
              "REGISTRY_USERNAME": ${{ vars.REGISTRY_USERNAME != '' }},
              "REGISTRY_PASSWORD": ${{ secrets.REGISTRY_PASSWORD != '' }},
              "IMAGE_REPOSITORY": ${{ vars.IMAGE_REPOSITORY != '' }},
              "CHART_REPOSITORY": ${{ vars.CHART_REPOSITORY != '' }},
              "CHART_KEY_NAME": ${{ vars.CHART_KEY_NAME != '' }},
              "CHART_KEY": ${{ secrets.CHART_KEY != '' }},
              "RUST_IMAGE (with a digest)": ${{ contains(vars.RUST_IMAGE, '@sha256:') }}
            }
        run: |
          missing=$(jq -r 'map_values(select(not)) | keys | join(", ")' <<< "$IS_SET")
          if [[ -n $missing ]]; then
            echo "::error::Not set: $missing. See contributing/release.md."
            exit 1
          fi
      - name: Check that the tag matches the version
        id: version
        run: |
          version=$(release/package.sh version)
          if [[ $GITHUB_REF_NAME != "v$version" ]]; then
            echo "::error::Tag $GITHUB_REF_NAME does not match version $version in Cargo.toml."
            exit 1
          fi
          echo "version=$version" >> "$GITHUB_OUTPUT"
          echo "time=$(git log -1 --format=%ct)" >> "$GITHUB_OUTPUT"

  test:
    needs: check
    uses: ./.github/workflows/ci.yml

  cli:
    name: cli ${{ matrix.target }}
    needs: check
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      matrix:
        include:
          - { target: x86_64-unknown-linux-musl, runner: ubuntu-24.04 }
          - { target: aarch64-unknown-linux-musl, runner: ubuntu-24.04-arm }
          - { target: x86_64-apple-darwin, runner: macos-15-intel }
          - { target: aarch64-apple-darwin, runner: macos-15 }
          - { target: x86_64-pc-windows-msvc, runner: windows-2025 }
    env:
      TARGET: ${{ matrix.target }}
      BINARY: target/${{ matrix.target }}/release/belay${{ contains(matrix.target, 'windows') && '.exe' || '' }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      # A static glibc would load the host's NSS plugins, which can crash a name lookup (rust-lang/rust#100711).
      - name: Install the musl toolchain
        if: runner.os == 'Linux'
        run: |
          sudo apt-get update
          sudo apt-get install --yes musl-tools
          rustup target add "$TARGET"
      - name: Build
        env:
          # On Windows, users then need no Visual C++ runtime, and the runner needs no NASM.
          CARGO_TARGET_X86_64_PC_WINDOWS_MSVC_RUSTFLAGS: -C target-feature=+crt-static
          AWS_LC_SYS_PREBUILT_NASM: "1"
        run: cargo build --release --locked --package belay --bin belay --target "$TARGET"
      - name: Run the binary
        run: '"$BINARY" plan --from docs/examples/gpu-cluster.yaml'
      - uses: actions/upload-artifact@v6
        with:
          name: cli-${{ matrix.target }}
          path: ${{ env.BINARY }}
          if-no-files-found: error

  # Creates every file that does not depend on the image digest, so that a failure here publishes nothing.
  package:
    needs: [check, cli]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    env:
      SOURCE_DATE_EPOCH: ${{ needs.check.outputs.time }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: azure/setup-helm@v5
        with:
          version: ${{ env.HELM_VERSION }}
      - uses: actions/download-artifact@v7
        with:
          pattern: cli-*
          path: target/cli
      - name: Create the archives and the krew manifest
        run: |
          for dir in target/cli/cli-*; do
            release/package.sh archive target/assets "${dir#target/cli/cli-}" "$dir"/belay*
          done
          release/package.sh krew target/assets "$REPOSITORY_URL"
      - name: Create the SBOM
        run: cp "$(cargo xtask sbom)" target/assets/
      - name: Package and sign the chart
        env:
          CHART_KEY: ${{ secrets.CHART_KEY }}
          CHART_KEY_NAME: ${{ vars.CHART_KEY_NAME }}
        run: |
          keyring="$RUNNER_TEMP/secring.gpg"
          trap 'rm -f "$keyring"' EXIT
          gpg --dearmor <<< "$CHART_KEY" > "$keyring"
          release/package.sh chart target/assets "$REPOSITORY_URL" "$IMAGE" --sign --key "$CHART_KEY_NAME" --keyring "$keyring"
      - uses: actions/upload-artifact@v6
        with:
          name: assets
          path: target/assets
          if-no-files-found: error

  # Builds each platform on a native runner and pushes it without a tag.
  image:
    name: image ${{ matrix.arch }}
    needs: [check, test, package]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: docker/setup-buildx-action@v4
      - uses: docker/login-action@v4
        with:
          registry: ${{ vars.REGISTRY }}
          username: ${{ vars.REGISTRY_USERNAME }}
          password: ${{ secrets.REGISTRY_PASSWORD }}
      - uses: docker/build-push-action@v7
        id: build
        with:
          context: .
          platforms: linux/${{ matrix.arch }}
          build-args: |
            RUST_IMAGE=${{ vars.RUST_IMAGE }}
            SOURCE_DATE_EPOCH=${{ needs.check.outputs.time }}
          labels: |
            org.opencontainers.image.source=${{ env.REPOSITORY_URL }}
            org.opencontainers.image.version=${{ needs.check.outputs.version }}
            org.opencontainers.image.revision=${{ github.sha }}
          provenance: mode=max
          outputs: type=image,name=${{ env.IMAGE }},push-by-digest=true,name-canonical=true,push=true
      - name: Record the digest
        env:
          DIGEST: ${{ steps.build.outputs.digest }}
          ARCH: ${{ matrix.arch }}
        run: echo "$IMAGE@$DIGEST" > "$RUNNER_TEMP/$ARCH.digest"
      - uses: actions/upload-artifact@v6
        with:
          name: digest-${{ matrix.arch }}
          path: ${{ runner.temp }}/${{ matrix.arch }}.digest
          if-no-files-found: error

  publish:
    needs: [check, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: write
      # cosign signs with the identity of this workflow.
      id-token: write
    env:
      VERSION: ${{ needs.check.outputs.version }}
      CHARTS: oci://${{ vars.REGISTRY }}/${{ vars.CHART_REPOSITORY }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: azure/setup-helm@v5
        with:
          version: ${{ env.HELM_VERSION }}
      - uses: sigstore/cosign-installer@v4.0.0
      - uses: docker/setup-buildx-action@v4
      # Helm and cosign read Docker's credentials too.
      - uses: docker/login-action@v4
        with:
          registry: ${{ vars.REGISTRY }}
          username: ${{ vars.REGISTRY_USERNAME }}
          password: ${{ secrets.REGISTRY_PASSWORD }}
      - uses: actions/download-artifact@v7
        with:
          name: assets
          path: target/assets
      - uses: actions/download-artifact@v7
        with:
          pattern: digest-*
          path: target/digests
          merge-multiple: true
      - name: Tag the multi-platform image
        run: |
          cat target/digests/*.digest | xargs docker buildx imagetools create --tag "$IMAGE:$VERSION"
          digest=$(docker buildx imagetools inspect "$IMAGE:$VERSION" --format '{{json .Manifest}}' | jq -er .digest)
          echo "PINNED_IMAGE=$IMAGE@$digest" >> "$GITHUB_ENV"
      - name: Sign the image and attest its SBOM
        run: |
          cosign sign --yes --recursive "$PINNED_IMAGE"
          cosign attest --yes --type cyclonedx --predicate "target/assets/belay-$VERSION.cdx.json" "$PINNED_IMAGE"
      - name: Create the plain manifest and the checksums
        run: |
          cargo xtask manifest --image "$PINNED_IMAGE" > "target/assets/belay-$VERSION.yaml"
          release/package.sh checksums target/assets
      - name: Push the chart
        run: helm push "target/assets/belay-$VERSION.tgz" "$CHARTS"
      - name: Create the GitHub release
        env:
          GH_TOKEN: ${{ github.token }}
          RUST_IMAGE: ${{ vars.RUST_IMAGE }}
        run: |
          downloads="$REPOSITORY_URL/releases/download/v$VERSION"
          cat > "$RUNNER_TEMP/notes.md" <<NOTES
          See the [changelog]($REPOSITORY_URL/blob/v$VERSION/CHANGELOG.md).
          The image is \`$PINNED_IMAGE\`, built with \`$RUST_IMAGE\`.

          \`\`\`sh
          helm upgrade --install belay $CHARTS/belay --version $VERSION --namespace belay-system --create-namespace
          kubectl krew install --manifest-url $downloads/belay.yaml
          cargo binstall belay --git $REPOSITORY_URL --pkg-url '$downloads/belay-$VERSION-{ target }{ archive-suffix }'
          \`\`\`
          NOTES
          flags=(--verify-tag --title "Belay $VERSION" --notes-file "$RUNNER_TEMP/notes.md")
          if [[ $VERSION == *-* ]]; then flags+=(--prerelease); fi
          gh release create "v$VERSION" "${flags[@]}" target/assets/*
