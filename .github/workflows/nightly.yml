# The slower tests that .ci/run leaves out.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: swift:6.3.1-bookworm
      options: --privileged --init
    strategy:
      fail-fast: false
      matrix:
        name: [all, simulator, comparisons, readme]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # chaos/previous builds the released version from its commit.
          fetch-depth: 0
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          .ci/need make bzip2 zstd
      # scripts/fetch-conda installs Nomad with it.
      - uses: mamba-org/setup-micromamba@v2
        if: matrix.name == 'all'
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/cache/restore@v4
        if: matrix.name != 'readme'
        with:
          path: ~/.cache/serai
          key: ci-swift-6.3.1-${{ github.run_id }}
          restore-keys: ci-swift-6.3.1-
      - name: Run all tests with the program of the packages
        if: matrix.name == 'all'
        run: SERAI_SCRATCH="$(scripts/cache)/build" SERAI_STRICT=1 make test-all
      - name: Simulate new seeds for an hour
        if: matrix.name == 'simulator'
        run: make simulate FROM="$(date +%s)" SEEDS=1000000 MINUTES=60
      - name: Run the README's commands with an empty cache
        if: matrix.name == 'readme'
        run: make up && make down && make test
      - name: Compare with Consul
        if: matrix.name == 'comparisons'
        run: |
          make needs-test build
          status=0
          Tests/Integration/consul-http/run || status=$?
          Tests/Integration/consul-http/run --access || status=$?
          Tests/Integration/consul-dns/run || status=$?
          Tests/Integration/consul-cli/run || status=$?
          exit "$status"
