# Runs `cargo xtask test` as one job, and each remaining stage as a separate job. xtask provides the list of stages.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
  # The release workflow calls this one for the tagged commit.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

env:
  GO_VERSION: "1.26"
  # The version in tests/go/control-plane/go.mod.
  HELM_VERSION: v4.3.1
  KIND_VERSION: v0.30.0
  # Nightly, manual and tagged runs are release runs.
  RUN: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag') && '--all' || '--extended' }}

jobs:
  default:
    name: cargo xtask test
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: Swatinem/rust-cache@v2
      - run: cargo xtask test
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: logs-default
          path: target/xtask/*.log
          overwrite: true

  # Lists the remaining stages, and builds their programs once.
  programs:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    outputs:
      stages: ${{ steps.list.outputs.stages }}
      cache-key: ${{ steps.key.outputs.key }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: Swatinem/rust-cache@v2
      - uses: actions/setup-go@v6
        with:
          go-version: ${{ env.GO_VERSION }}
          # Karpenter can require a newer patch version than the runner has.
          check-latest: true
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Compute the cache key
        id: key
        env:
          HASH: ${{ hashFiles('tests/go/**', 'tests/programs/**') }}
        run: echo "key=programs$RUN-$RUNNER_OS-$RUNNER_ARCH-go$GO_VERSION-$HASH" >> "$GITHUB_OUTPUT"
      - uses: actions/cache@v5
        with:
          path: ~/.cache/belay
          key: ${{ steps.key.outputs.key }}
      - name: List the stages that the other jobs do not cover, and build their programs
        id: list
        run: |
          sudo apt-get update
          covered=$(cargo xtask test --list | paste -sd,)
          stages=$(cargo xtask test "$RUN" --list --skip "$covered" | paste -sd,)
          if [[ $RUN == --all ]]; then cargo xtask programs --all "$stages"; else cargo xtask programs "$stages"; fi
          echo "stages=$(jq -Rc 'split(",")' <<< "$stages")" >> "$GITHUB_OUTPUT"

  stage:
    name: ${{ matrix.stage }}
    needs: programs
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.programs.outputs.stages) }}
    env:
      STAGE: ${{ matrix.stage }}
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade test builds the latest release.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: Swatinem/rust-cache@v2
        with:
          # The stages have the same dependencies. One cache per stage would exceed the repository's cache quota.
          shared-key: stages
          save-if: ${{ matrix.stage == 'handover' }}
      - uses: actions/setup-go@v6
        with:
          go-version: ${{ env.GO_VERSION }}
          # Karpenter can require a newer patch version than the runner has.
          check-latest: true
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/cache/restore@v5
        with:
          path: ~/.cache/belay
          key: ${{ needs.programs.outputs.cache-key }}
      - name: Run the stage
        run: |
          command=(cargo xtask test "$STAGE")
          if [[ $RUN == --all ]]; then command+=(--all); fi
          # xtask/src/test/stages.rs declares which stages need root, and a test compares this list with it.
          case $STAGE in
            argo-cd | image) sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" "${command[@]}" ;;
            *) "${command[@]}" ;;
          esac
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: logs-${{ matrix.stage }}
          path: target/xtask/*.log
          overwrite: true

  # The other jobs simulate nodes. This one tests the image and the chart with real kubelets and kube-proxy.
  conformance:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    env:
      IMAGE: belay-dev/belay:conformance
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: Swatinem/rust-cache@v2
      - uses: actions/setup-go@v6
        with:
          go-version: ${{ env.GO_VERSION }}
          cache: false
      - uses: azure/setup-helm@v5
        with:
          version: ${{ env.HELM_VERSION }}
      - run: docker build --tag "$IMAGE" .
      - name: Create a kind cluster with two workers
        run: |
          go install "sigs.k8s.io/kind@$KIND_VERSION"
          kind create cluster --kubeconfig "$RUNNER_TEMP/kubeconfig" --wait 5m --config - <<'END'
          apiVersion: kind.x-k8s.io/v1alpha4
          kind: Cluster
          nodes: [{role: control-plane}, {role: worker}, {role: worker}]
          END
          kubectl --kubeconfig "$RUNNER_TEMP/kubeconfig" wait nodes --all --for=condition=Ready --timeout=5m
          kind load docker-image "$IMAGE"
      - run: cargo xtask conformance --kubeconfig "$RUNNER_TEMP/kubeconfig" --image "$IMAGE"
      - run: cargo xtask conformance --kubeconfig "$RUNNER_TEMP/kubeconfig" --image "$IMAGE" --scoped

  # One check with a fixed name, for branch protection.
  passed:
    if: always()
    needs: [default, programs, stage, conformance]
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - env:
          RESULTS: ${{ toJSON(needs.*.result) }}
        run: jq --exit-status 'all(. == "success")' <<< "$RESULTS"
