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
        name: [simulator, comparisons, readme]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          .ci/need make zstd
      - uses: actions/cache/restore@v4
        if: matrix.name != 'readme'
        with:
          path: ~/.cache/serai
          key: ci-swift-6.3.1-${{ github.run_id }}
          restore-keys: ci-swift-6.3.1-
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
