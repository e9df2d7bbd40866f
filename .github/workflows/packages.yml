# Builds the packages on each architecture. Serai does not support arm64 yet, so that job may fail.
name: Packages

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  package:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    continue-on-error: ${{ endsWith(matrix.runner, '-arm') }}
    timeout-minutes: 180
    container:
      image: swift:6.3.1-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          .ci/need make bzip2 python3 rpm
      # packaging/build fetches the oldest supported glibc with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: make package
      - name: Check that the packages need only glibc 2.28
        run: ls .build/dist/*manylinux_2_28_*.whl
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: .build/dist
          include-hidden-files: true
