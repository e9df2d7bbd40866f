name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: swift:6.3.1-bookworm
      # The tests create network namespaces and mounts. --init reaps the processes that they orphan.
      options: --privileged --init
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
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/cache/restore@v4
        id: cache
        with:
          path: ~/.cache/serai
          key: ci-swift-6.3.1-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: ci-swift-6.3.1-
      - run: .ci/run
        id: test
      # A failed run keeps its build and downloads, too. Pull requests save nothing: their large caches would evict that of main.
      - uses: actions/cache/save@v4
        if: ${{ !cancelled() && steps.test.outcome != 'skipped' && github.event_name == 'push' }}
        with:
          path: ~/.cache/serai
          key: ${{ steps.cache.outputs.cache-primary-key }}
