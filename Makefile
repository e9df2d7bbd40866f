# `make up` starts a cluster; docs/internals/testing.md says which tests to run when. `make`, `up`, `mesh-demo` and `platform`
# use a debug build, which is quick to make. So does `make test`. All else is optimized, because it measures
# something or has deadlines.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DELETE_ON_ERROR:
.NOTPARALLEL:

SWIFT ?= $(CURDIR)/.ci/swift
export SWIFT
BUILD := .build/release
DEBUG_BUILD := $(CURDIR)/.build/debug
PROCESSES := Tests/Integration/processes/run
SEEDS ?= 20000
FROM ?= 1
SERVERS ?= 3
AGENTS ?= 1
# DATACENTERS=2 starts a joined pair.
DATACENTERS ?= 1
# ACL=on turns access control on.
ACL ?=
PROXY ?= envoy
# Which build `make test` uses. With 0 it shares the debug build of `make up`, and seeded tests run fewer rounds.
OPTIMIZED ?= 0

.PHONY: debug up down mesh-demo platform platform-down \
    test test-due test-all test-nomad test-providers test-kubernetes test-platform test-migration test-arm64 verify chaos bench bench-agents soak simulate acceptance lint format docs pictures package dist \
    debug-all build build-all needs-build needs-test needs-core needs-due needs-all needs-bench needs-chaos clean

debug: needs-build
	$(SWIFT) build --product serai

needs-build:
	@.ci/need git libsqlite3-dev libssl-dev zlib1g-dev libjemalloc-dev

needs-test: needs-build
	@.ci/need curl bind9-dnsutils openssl python3 python3-venv iproute2 util-linux mount nftables gcc libc6-dev binutils valgrind \
	    procps iputils-ping

# A download that fails should do so before a long build.
needs-core: needs-test
	@$(PROCESSES) --fetch

needs-due needs-all: needs-%: needs-test
	@$(PROCESSES) --fetch --$* >/dev/null

# Benchmarks and chaos runs start their clusters with the tests' harness, so they need its programs.
needs-bench: needs-test
	@.ci/need strace wrk iperf3

needs-chaos: needs-test
	@.ci/need e2fsprogs

build: needs-build
	$(SWIFT) build -c release --product serai

# The tests are built with the same flags as the program, so that both share the compiled packages. The filter matches no
# test, so this only builds.
SWIFT_TEST := $(SWIFT) test -c release --disable-testable-imports

# A group of tests counts as passed only if no source is newer than .build/built.
build-all: needs-build
	@mkdir -p .build && touch .build/building
	$(SWIFT_TEST) --filter '^$$'
	@touch -r .build/building .build/built

debug-all: needs-build
	$(SWIFT) test --filter '^$$'

up: debug
	SERAI=.build/debug/serai cluster/local up --servers $(SERVERS) --agents $(AGENTS) --datacenters $(DATACENTERS) $(if $(filter on,$(ACL)),--acl)

down:
	cluster/local down

mesh-demo: debug
	@.ci/need python3 python3-venv openssl
	SERAI=.build/debug/serai cluster/mesh-demo --proxy $(PROXY)

# Serai with Vault and Nomad, set up by OpenTofu: docs/guides/platform.md. SERAI=path names a program, and saves the build.
platform: $(if $(SERAI),,debug)
	@.ci/need python3 python3-venv openssl curl iproute2 util-linux mount containernetworking-plugins iptables
	@SERAI="$${SERAI:-.build/debug/serai}" cluster/platform/run up

platform-down:
	@cluster/platform/run down

# All Swift tests, and the core of the tests with real processes.
ifeq ($(OPTIMIZED),0)
# So few rounds would not cover enough with every seed.
test: export TEST_SEED ?= 1
# Without optimization, the slowest jobs take almost ten minutes on two busy cores.
test: export TEST_SECONDS ?= 1800
test: needs-core debug-all
	SERAI=$(DEBUG_BUILD)/serai TEST_BINARY=$(DEBUG_BUILD)/seraiPackageTests.xctest scripts/test-modules
	SERAI=$(DEBUG_BUILD)/serai JUDGE=$(DEBUG_BUILD)/judge $(PROCESSES)
else
test: needs-core build-all
	scripts/test-modules
	$(PROCESSES)
endif

# The other groups of Tests/Integration/processes/groups.toml, if their inputs have changed since they last passed.
test-due: needs-due build-all
	$(PROCESSES) --due

# All Swift tests and all groups, with the program of the packages and without second attempts.
test-all: needs-all build-all
	packaging/build binary
	scripts/lint
	scripts/test-modules --once
	SERAI=$(CURDIR)/.build/dist/serai $(PROCESSES) --all --once

# A real Nomad runs the jobs of docs/guides/nomad.md. NOMAD=path names it; else micromamba installs it.
test-nomad: needs-test build
	$(PROCESSES) nomad

# Logins with a real Kubernetes and a real Vault. PROVIDERS=folder has their programs; else micromamba installs them.
test-providers: needs-test build
	Tests/Integration/providers/run

# The chart and the image on a real Kubernetes with two nodes. It needs root, cgroup v1 and micromamba.
test-kubernetes: needs-test $(if $(SERAI)$(IMAGE),,build)
	@.ci/need containernetworking-plugins iptables
	Tests/Integration/kubernetes/run

# A real Vault, OpenTofu and Traefik, and the whole platform. scripts/fetch-conda installs the programs.
test-platform: needs-test build
	@.ci/need containernetworking-plugins iptables
	Tests/Integration/platform/run

# A real Consul cluster moves to Serai, while Patroni, Vault and others use it.
test-migration: needs-test build
	$(SWIFT) build -c release --product judge
	Tests/Integration/migration/run

# Cross-compiles for arm64, and runs that program under qemu beside x86-64 nodes. Needs root.
test-arm64: needs-test build
	Tests/Integration/arm64/build
	Tests/Integration/arm64/run

# `test-all`, and slower tests that rarely find anything.
verify: test-all needs-chaos
	@.ci/need protobuf-compiler libprotobuf-dev
	Tests/Integration/envoy-schemas/run
	Tests/Integration/go-client/run
	Tests/Integration/fuzzers/run --seconds 10
	Benchmarks/growth
	LIFECYCLE_OPERATIONS=all TEST_SECONDS=2400 $(PROCESSES) lifecycle
	MODEL_MINUTES=5 $(PROCESSES) --once test_mesh_model.py
	chaos/run standard --seconds 180

chaos: needs-chaos build
	$(SWIFT) build -c release --product judge
	chaos/run standard

# What many client agents cost their servers. It needs root, and a megabyte of memory for each agent.
bench-agents: AGENTS = 1000
bench-agents: needs-test build
	$(SWIFT) build -c release --product fleet
	packaging/build binary
	SERAI=$(CURDIR)/.build/dist/serai Benchmarks/agents --agents $(AGENTS)

soak: needs-test build
	Benchmarks/soak

# Measures the program of the packages. It is linked statically, which makes it faster and smaller than the one for tests.
bench: needs-bench build
	$(SWIFT) build -c release --product load
	packaging/build binary
	@export SERAI=$(CURDIR)/.build/dist/serai; status=0; for part in run discovery production everyday mesh; do Benchmarks/$$part || status=$$?; done; \
	    exit $$status

simulate: needs-build
	$(SWIFT) build -c release --product simulate
	$(BUILD)/simulate --canary --seeds 200
	$(BUILD)/simulate --seeds $(SEEDS) --from $(FROM) --share-l1 10 --share-l2 5 --share-l3 5 --share-l4 5 --share-l5 3 --jobs $$(nproc) --ledger .build/simulation-ledger \
	    $(if $(MINUTES),--minutes $(MINUTES))

lint:
	@.ci/need python3 python3-venv node-typescript
	scripts/lint
	tsc --noEmit --allowJs --checkJs --target es2022 --module es2022 --lib es2022,dom,dom.iterable Sources/FrontEnds/WebUI/files/main.js
	scripts/lint-scripts
	find Package.swift Sources Tests Benchmarks -name '*.swift' -not -path '*/Generated/*' -print0 \
	    | xargs -0 $(SWIFT) format lint --strict --configuration .swift-format

format:
	find Package.swift Sources Tests Benchmarks -name '*.swift' -not -path '*/Generated/*' -print0 \
	    | xargs -0 $(SWIFT) format format --in-place --configuration .swift-format

# The manual as a site with search, in .build/site.
docs:
	@.ci/need python3 python3-venv
	scripts/make-site

# Makes the pictures of docs/guides/ui.md anew.
pictures: build
	@.ci/need chromium
	@PYTHONPATH=cluster/lib python3 -B -c 'import harness; harness.find_envoy()'
	Tests/Integration/processes/isolated docs/pictures/make

# MINUTES=60 is a first look within the time; without it all parts run to their end.
acceptance:
	scripts/acceptance $(if $(MINUTES),--minutes $(MINUTES))

package: build
	@.ci/need python3 binutils rpm
	packaging/build

dist: package

clean:
	$(SWIFT) package clean
	rm -rf .build/dist
