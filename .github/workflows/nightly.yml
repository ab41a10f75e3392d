name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions: {}

jobs:
  thorough:
    uses: ./.github/workflows/tests.yml
    with:
      thorough: true
    permissions:
      contents: read

  advisories:
    runs-on: ubuntu-24.04
    container: docker.io/library/rust:1.100-bookworm
    timeout-minutes: 15
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: taiki-e/install-action@ba47c86ac325773530516bb756137ac718732518 # v2.86.5
        with:
          tool: cargo-deny
          fallback: none
      - run: cargo deny --locked --workspace check advisories

  real-cluster:
    # The node needs cgroup v1, which GitHub's own runners lack. A self-hosted runner has no limit of six hours.
    if: vars.REAL_CLUSTER_RUNNER != ''
    runs-on: ${{ vars.REAL_CLUSTER_RUNNER }}
    timeout-minutes: 720
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
      # `footprint` holds the optimised program to its limits.
      - run: cargo xtask image
      - run: PICKET_BINARY="$PWD/target/dist/picket" cargo xtask test --real-cluster --output "$RUNNER_TEMP/run"
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: real-cluster
          path: |
            ${{ runner.temp }}/run/**/*.json
            ${{ runner.temp }}/run/**/*.jsonl
            ${{ runner.temp }}/run/**/*.log
            ${{ runner.temp }}/run/**/*.txt
          retention-days: 14
