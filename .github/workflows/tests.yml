name: tests

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      thorough:
        type: boolean
        default: false

permissions: {}

# A new commit cancels the tests of its pull request, and no others.
concurrency:
  group: tests-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  # `cargo check` would not do: assembly for a missing processor feature fails only when code is generated.
  other-platforms:
    if: ${{ !inputs.thorough }}
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - uses: Swatinem/rust-cache@6323deb102c322ba6fcbdcafc7e3dddab59af2b6 # v2.9.2
        with:
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: cargo test --locked --no-run
      - run: target/debug/picket sim coordinator --seeds 1

  tests:
    runs-on: ubuntu-24.04
    container:
      # The tests install Debian's packages. Ubuntu's Chromium is a snap.
      image: docker.io/library/rust:1.100-bookworm
      # The tests load eBPF programs, create network namespaces, and leave orphans when they kill a process.
      options: --privileged --init --shm-size 2g
    timeout-minutes: ${{ inputs.thorough && 350 || 150 }}
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Prepare git and Rust
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - uses: Swatinem/rust-cache@6323deb102c322ba6fcbdcafc7e3dddab59af2b6 # v2.9.2
        with:
          key: ${{ inputs.thorough && 'thorough' || 'default' }}
          # Every branch can read the caches of main, and further ones would evict them.
          save-if: ${{ github.ref == 'refs/heads/main' }}
          cache-on-failure: true
      # The cache action saves this folder, and `.ci/run` would choose another.
      - run: CARGO_TARGET_DIR="$PWD/target" .ci/run ${{ inputs.thorough && '--thorough' || '' }}
