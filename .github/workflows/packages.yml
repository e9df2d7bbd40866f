# Builds the packages for x86-64 and arm64, and tests their program.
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
    timeout-minutes: 180
    container:
      image: swift:6.3.1-bookworm
      # Each test creates its own network.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          # The container image is made from downloaded packages.
          apt-get -qq update
          .ci/need make bzip2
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
      # An emulator on x86-64 does not show arm64's weaker memory order.
      - name: Run the core of the process tests
        run: |
          make needs-core
          .ci/swift build -c release --product judge
          SERAI=$PWD/.build/dist/serai Tests/Integration/processes/run
