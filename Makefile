# On Debian with a Rust toolchain, each target installs what it needs. Plain cargo works too: docs/contributing.md.
#   make run            build and start a node; a cluster: make run NODES=3
#   make demo           partition a cluster, and watch it avoid split brain
#   make test           what CI runs; only formatting and clippy: make lint
#   make test-long      the slow tests; a subset: make test-long PARTS="faults mutants"
#   make explore        tests and fault injection with new seeds, for MINUTES=60
#   make fuzz           coverage-guided fuzzing of all targets, or of one: make fuzz TARGET=kubernetes MINUTES=10
#   make jepsen         fault injection on real clusters, as root: make jepsen MINUTES=3 NODES=3
#   make compare-api    compare with the real kube-apiserver; RECORD=1 saves its responses for make test
#   make kubernetes-data  regenerate the schemas and roles from the Kubernetes release in server/tests/upstream/go.mod
#   make cluster        a Kubernetes cluster on three members: real nodes as root, otherwise fake ones (KUBELET=real|kwok)
#   make conformance    the conformance suite of Kubernetes on such a cluster; with faults: FAULTS=1
#   make dist           an optimised binary, a .deb and an OCI image; with profile-guided optimisation: PGO=1
#   make bench          benchmarks: make bench WHAT="compare --members 3"; the list: make bench WHAT=--help
#   make audit          security advisories and licences of dependencies; also: setup, test-build, doc, package, clean

export HOLDFAST_CACHE ?= $(HOME)/.cache/holdfast
export PATH := $(HOLDFAST_CACHE)/tools/bin:$(PATH)
INSTALL := .ci/tools.sh
SUDO := $(shell [ "$$(id -u)" = 0 ] || echo sudo)
# Every target selects the same packages and features. A different selection would rebuild dependencies.
ALL := --locked --features integration

.PHONY: $(shell sed -n 's/^\([a-z-]*\):.*/\1/p' Makefile)
.NOTPARALLEL:

help:
	@sed -n '/^#/!q; s/^# //p' Makefile

setup:
	@$(INSTALL) build rocksdb

quick: setup
	cargo build --profile quick --locked -p holdfast-server

run: DATA = default.etcd
run: quick
ifdef NODES
	@target/quick/holdfast dev --nodes $(NODES)
else
	@echo "Starting one node. For a cluster on this machine: make run NODES=3"
	@target/quick/holdfast --data-dir $(DATA) --listen-api-urls https://127.0.0.1:6443
endif

demo: quick
	cargo run --profile quick --locked -p holdfast-jepsen -- demo --binary target/quick/holdfast

CLUSTER = $(SUDO:sudo=sudo -E) server/tests/e2e/cluster
KUBELET = $(if $(SUDO),kwok,real)
cluster: quick
ifeq ($(KUBELET),kwok)
	@$(INSTALL) kubernetes kubectl kwok
	@server/tests/e2e/cluster/fake-nodes.sh
else
	@$(INSTALL) kubernetes kubectl nodes
	@$(CLUSTER)/cluster.sh run
endif

conformance: quick
	@$(INSTALL) kubernetes kubectl nodes conformance
	@$(CLUSTER)/conformance.sh

lint: setup
	cargo fmt --all --check
	cargo clippy $(ALL) --all-targets -- -D warnings

test-build: setup
	@$(INSTALL) test etcd kubectl
	cargo build $(ALL) --bins --examples --tests

# Many tests wait for other processes, so they run with two threads per core. Those that need root end in `_as_root`.
export RUST_TEST_THREADS ?= $(shell echo $$((2 * $$(nproc))))
test: lint test-build
	cargo test $(ALL) $(if $(SUDO),-- --skip _as_root)
	$(if $(SUDO),cargo test $(ALL) --tests --config 'target."cfg(unix)".runner="sudo -E"' _as_root)

test-long: test-build
	@.ci/test-long.sh $(PARTS)

explore: MINUTES = 60
explore: test-build
	@jepsen/explore.sh $(MINUTES)

fuzz: setup
	@$(INSTALL) test
	@jepsen/fuzz/run.sh $(TARGET)

jepsen: MINUTES = 3
jepsen: BINARY = target/debug/holdfast
jepsen: RUN = --binary $(BINARY) --nodes $(or $(NODES),3) --minutes $(MINUTES)
jepsen: test-build
	@$(INSTALL) robustness
	$(SUDO) target/debug/jepsen suite $(RUN)
	$(SUDO) target/debug/jepsen robustness --checker $(HOLDFAST_CACHE)/tools/bin/robustness $(RUN)

compare-api: test-build
	@$(INSTALL) kubernetes
	@server/tests/upstream/compare.sh

kubernetes-data: MODULES = $(addprefix k8s.io/,kubernetes api apimachinery apiextensions-apiserver kube-aggregator)
kubernetes-data:
	@$(INSTALL) build go
	go -C server/tests/upstream mod download $(MODULES)
	cargo run --locked -p holdfast-machinery --bin import -- $$(go -C server/tests/upstream list -m -f '{{.Dir}}' $(MODULES))

dist:
	@$(INSTALL) build
	@.ci/dist.sh $(if $(filter 1,$(PGO)),--pgo)

# Drafts a GitHub release for an existing tag.
release: dist
	gh release create "$(TAG)" --draft --verify-tag --notes-file docs/CHANGELOG.md target/packages/*

bench: WHAT = compare
bench: dist
	@$(INSTALL) etcd $(if $(filter control-plane objects access,$(WHAT)),kubernetes kwok)
	cargo build --profile dist --locked -p holdfast-benches
	target/dist/holdfast-bench $(WHAT)

audit:
	@$(INSTALL) cargo-deny
	cargo deny --locked check $(CHECKS)

doc: setup
	RUSTDOCFLAGS=-Dwarnings cargo doc --workspace --locked --no-deps

PUBLISHED := proto api net state store etcd machinery apiserver server client testing
# The check has the features that users of these libraries get: no RocksDB, and no `kube`.
package: setup
	cargo check --locked -p holdfast-testing -p holdfast-client
	cargo package --locked $(PUBLISHED:%=-p holdfast-%) $(FLAGS)

clean:
	cargo clean
