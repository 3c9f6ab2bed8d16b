# The commands of this project. `make help` lists them.

CARGO ?= cargo

.DEFAULT_GOAL := help

# Debian has `tc` and `nft` in folders that only root searches by default.
export PATH := $(PATH):/usr/sbin:/sbin

# All random choices of the tests follow this seed.
export TEST_SEED ?= 0
export PROPTEST_RNG_SEED = $(TEST_SEED)

LAB = PYTHONPATH=chaos-tests/clients target/programs/bin/python -B -m
RELEASE = --zmesh target/release/zmesh --rust target/release/examples

check test test-nightly live doc: export RUSTC_WRAPPER ?= $(CURDIR)/.ci/rustc

# Most tests wait for nodes and clients, so four more than there are processors run at a time.
TEST_THREADS ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 4)))
test live: export RUST_TEST_THREADS = $(TEST_THREADS)

# Some tests create network namespaces. Where the kernel permits it, other users than root can do
# this as root of a user namespace.
AS_ROOT := $(shell [ "$$(id -u)" = 0 ] || \
	unshare --map-root-user echo unshare --map-root-user 2>/dev/null)

# All commands select the same packages, because other features would compile the nodes again.
TESTS = $(AS_ROOT) $(CARGO) test --locked --workspace --no-fail-fast

# A seed that nobody has run, unless one is given.
NEW_SEED := $(if $(filter file,$(origin TEST_SEED)),$(shell date +%s)000,$(TEST_SEED))

TRIAL = PYTHONPATH=packaging/python/src target/trials/bin/python packaging/python/trials

JOB_EXAMPLES = python3 -B chaos-tests/clients/job_examples.py --zmesh target/release/zmesh

GO_NODE ?= target/release/zmesh
GO_TEST = TEST_ZMESH=$(abspath $(GO_NODE)) go test -C $(1) -count=1 -timeout=5m

EDGES = TEST_ZMESH=target/release/zmesh $(LAB) edges

##@ Every day
.PHONY: help check test fmt tidy setup

help: ## Show this list
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } \
		/^[a-z-]+:.*## / { printf "  make %-19s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

check: tidy lint ## The quick way: format, tidy, clippy and the fast tests; installs nothing
	$(CARGO) test --locked -p zmesh-gossip -p zmesh-partition -p zmesh-zmtp -p zmesh-core \
		-p zmesh-handshake -p zmesh-client -p zmesh-node-data -p zmesh-node -p zmesh

test: ## Run the linters and tests, with fixed seeds: TEST_SEED=0
	@AS_ROOT='$(AS_ROOT)' .ci/test $(TESTS)

fmt: ## Format all code
	$(CARGO) fmt --all

tidy: ## Check the format, the rules for the code, and the pages, without compiling the product
	$(CARGO) fmt --all --check
	$(CARGO) test --locked --quiet --no-fail-fast -p zmesh-tidy

setup: ## Install what the tests need from Debian, npm, PyPI, Go and rustup; it lists all first
	@.ci/setup

##@ Build
.PHONY: build build-pgo build-lab doc book deb wheels windows dist console

build: ## Build the program for use: target/release/zmesh
	$(CARGO) build --locked --release -p zmesh

build-pgo: ## The same with profile-guided optimization: faster, but it compiles twice
	packaging/pgo/build

build-lab: ## Build the program together with those of the trials
	$(CARGO) build --locked --release -p zmesh -p zmesh-client -p chaos-tests --bins \
		--example shop --example adapter

# Two libraries have the name zmesh_node. The pages of zmesh-node replace those of zmesh-node-data.
doc: export RUSTDOCFLAGS += -D warnings
doc: ## Build the API documentation, with warnings as errors: target/doc
	$(CARGO) doc --locked --workspace --no-deps --keep-going --lib --exclude zmesh-node
	$(CARGO) doc --locked --workspace --no-deps --lib --exclude zmesh-node-data

BUILD ?= build
MDBOOK ?= target/tools/bin/mdbook
book: $(BUILD) $(MDBOOK) ## Build the manual as a book with search, and check its links: target/book
	python3 -B packaging/book/build.py target/release/zmesh $(MDBOOK) target/book

target/tools/bin/mdbook:
	$(CARGO) install --locked --root target/tools --no-default-features --features search mdbook@0.5.4

deb: $(BUILD) target/tools/bin/cargo-deb ## Build the Debian package: target/debian/zmesh_*.deb
	packaging/build-deb

target/tools/bin/cargo-deb:
	$(CARGO) install --locked --root target/tools cargo-deb@3.8.0

wheels: ## Build the wheels zmesh-node and pyzmesh, and an archive of the program: target/dist
	packaging/wheel/build

windows: setup ## Build the program for Windows, and test its service under Wine (long at first)
	packaging/windows/build
	packaging/windows/test

dist: ## Build all files of a release with their checksums: target/dist (long at first)
	$(MAKE) deb book BUILD=build-pgo
	packaging/windows/build --release
	packaging/dist

console: ## Take the screenshot of the console for the README, of the demo (nothing else running)
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests console

##@ Linters
.PHONY: lint lint-windows lint-scripts lint-python lint-js lint-boards lint-shell lint-go \
	lint-go-plain

lint: ## Run clippy with warnings as errors
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings

lint-windows: ## Check the code for Windows with clippy (installs MinGW and a target of Rust)
	packaging/windows/lint

lint-scripts: lint-go lint-python lint-js lint-boards lint-shell ## Run the linters of all scripts

lint-python: setup ## Check Python with ruff and mypy, and that pip can install pyzmesh
	target/programs/bin/pip install --quiet --dry-run --no-index --no-deps --no-build-isolation \
		./packaging/python
	target/programs/bin/ruff format --check
	target/programs/bin/ruff check
	cd packaging/python && ../../target/programs/bin/mypy
	cd chaos-tests/clients && ../../target/programs/bin/mypy

lint-js: setup ## Check JavaScript with eslint
	node_modules/.bin/eslint

lint-boards: setup ## Check the Grafana boards: their types, and the table of findings
	node --test chaos-tests/tests/board_*.mjs

lint-shell: setup ## Check shell scripts with shellcheck
	grep -rlIE '^#(!.*sh$$| shellcheck shell=)' .ci packaging cli/src chaos-tests/fuzz/run chaos-tests/planted/run | xargs shellcheck -x

lint-go: setup ## Check Go with gofmt and go vet, also for Windows
	! gofmt -l packaging/go examples/go 2>&1 | grep .
	go vet -C packaging/go ./...
	go vet -C examples/go -tags=wine ./...
	CGO_ENABLED=0 GOOS=windows go vet -C packaging/go . ./zmeshtest
	CGO_ENABLED=0 GOOS=windows go vet -C examples/go ./windows_service

lint-go-plain: ## Check the Go example with a plain socket; needs pkg-config and libzmq
	cd examples/go/plain_socket && go vet .

##@ Parts of `make test`
.PHONY: live test-go test-checks

live: setup ## Run only the tests with real processes and real ZeroMQ clients
	$(TESTS) --test program --test chaos --test client --test live --examples

test-go: build setup ## Test the Go library with the race detector, and its examples
	$(call GO_TEST,packaging/go) -race -parallel=4 ./...
	$(call GO_TEST,examples/go) ./...

test-checks: ## Test the runner of `make test-release`
	.ci/test-checks

##@ Checks of a release
.PHONY: test-release test-nightly test-upgrade test-old-clients test-deb test-three-hosts \
	test-chart test-image test-dist test-go-module test-go-windows test-java test-csharp

test-release: ## Run all checks of a release that this machine can run, or CHECKS="chart java" (hours)
	@.ci/release

test-nightly: ## Run the slow tests that `make test` skips, whose names begin with nightly_
	$(TESTS) --tests nightly_

RATE ?= 20000
PREVIOUS = 22190d79
test-upgrade: setup build-lab ## Upgrade a mesh from the previous release, at RATE=20000 a second (needs root)
	set -e; older=$$(packaging/build-older $(PREVIOUS)); \
	for flags in "" --disks "--disks --key"; do \
		target/release/chaos-tests upgrade --from "$$older" --rate $(RATE) $$flags; \
	done; \
	$(LAB) full $(RELEASE) --from "$$older" --tasks 200000 --values 200000 --disk-rate 0 \
		--phases restart-others restart-owner power; \
	$(LAB) full $(RELEASE) --from "$$older" --tasks 200000 --values 200000 --disk-rate 0 \
		--phases restart-owner death join; \
	$(LAB) scenarios $(RELEASE) --node "$$older" --release $$("$$older" --version | cut -d' ' -f2)
	$(MAKE) --old-file=setup --old-file=build-lab test-old-clients

# Arguments: the version of a release, its commit, and its libraries.
define OLD_CLIENTS
git archive --prefix=target/older/$(1)/ $(2) packaging examples | tar -x
$(if $(filter go,$(3)),go mod tidy -C target/older/$(1)/packaging/go)
$(LAB) scenarios $(RELEASE) --release $(1) --clients $(3) \
	--pyzmesh target/older/$(1)/packaging/python/src \
	$(if $(filter go,$(3)),--go target/older/$(1)/packaging/go)
endef
test-old-clients: setup build-lab ## Play the scenarios with pyzmesh and the Go library of all releases
	$(call OLD_CLIENTS,0.2.0,62f4f209,pyzmesh)
	$(call OLD_CLIENTS,0.2.1,e0530be6,pyzmesh)
	$(call OLD_CLIENTS,0.2.2,22190d79,pyzmesh go)

test-deb: deb ## Install, upgrade and remove the Debian package, in an overlay over this system
	packaging/test-deb

test-three-hosts: setup deb ## Follow docs/three-hosts.md with the package, in namespaces
	packaging/test-three-hosts

test-chart: ## Render the Helm chart, and check it against the schemas of Kubernetes
	packaging/test-chart

test-image: build ## Build the image with Docker, and run the nodes of docker-compose.yml
	packaging/test-image

test-dist: ## Check the checksums in target/dist, and run meshes from the wheel and the archive for Linux
	packaging/test-dist

test-go-module: build setup ## Install the Go library as users do; needs pkg-config
	packaging/test-go-module $(GO_NODE)

test-go-windows: build setup ## Run the Go worker as a Windows service under Wine (installs Wine and MinGW)
	packaging/windows/need wine64 gcc-mingw-w64-x86-64-posix
	$(call GO_TEST,examples/go) -tags=wine -run=Windows -v .

# With a key, JeroMQ needs jnacl. So the other jars in the folder of JEROMQ are used, too.
JARS = $(if $(JEROMQ),$(abspath $(JEROMQ)):$(dir $(abspath $(JEROMQ))),$(CURDIR)/examples/java/target/dependency/)*
JAVA_EXAMPLE = java -cp '$(JARS)' $(CURDIR)/examples/java/NAME.java
test-java: build ## Run the Java examples while their nodes fail, also with a key; needs a JDK, and Maven or JEROMQ=FILE.jar
	$(if $(JEROMQ),,cd examples/java && mvn --quiet dependency:copy-dependencies)
	$(JOB_EXAMPLES) -- $(JAVA_EXAMPLE)
	$(JOB_EXAMPLES) --key -- $(JAVA_EXAMPLE)

test-csharp: build ## Run the C# examples while their nodes fail, also with a key; needs the .NET SDK 8 or later
	set -e; for it in examples/csharp/*/; do dotnet build --disable-build-servers -v q $$it; done
	python3 chaos-tests/clients/failover_examples.py target/release/zmesh target/csharp/bin/NAME/debug/NAME
	$(JOB_EXAMPLES) -- $(CURDIR)/target/csharp/bin/NAME/debug/NAME
	$(JOB_EXAMPLES) --key --worker=failover_worker -- $(CURDIR)/target/csharp/bin/NAME/debug/NAME

##@ Simulation and fuzzing
.PHONY: sim sim-edges sim-fleet test-planted fuzz fuzz-go

SEEDS ?= 1000
sim: ## Simulate whole meshes with faults, SEEDS=1000 of them, from a first seed nobody has run
	$(CARGO) run --locked --release -p chaos-tests -- sim --first $(NEW_SEED) --seeds $(SEEDS)
	$(CARGO) run --locked --release -p chaos-tests -- sim --followers --first $(NEW_SEED) --seeds $(SEEDS)
	$(CARGO) run --locked --release -p chaos-tests -- sim --plain --first $(NEW_SEED) --seeds $(SEEDS)

sim-edges: ## Simulate hubs and their edges with faults, SEEDS=1000 of them
	$(CARGO) run --locked --release -p chaos-tests -- sim --edges --first $(NEW_SEED) --seeds $(SEEDS)

sim-fleet: SEEDS = 50
sim-fleet: ## Simulate meshes of up to 250 members, and SEEDS=50 of 24 members with faults (two hours)
	$(CARGO) run --locked --release -p chaos-tests -- fleet
	$(CARGO) run --locked --release -p chaos-tests -- sim --nodes 24 --first $(NEW_SEED) --seeds $(SEEDS)

test-planted: ## Check that the simulation finds each bug in chaos-tests/planted
	chaos-tests/planted/run

RUNS ?= 1000000
fuzz: setup ## Fuzz nodes and the Go library, with RUNS=1000000 inputs or FUZZ_TIME=5m a target (needs cargo-fuzz)
	RUNS=$(RUNS) chaos-tests/fuzz/run

FUZZ_TIME ?= 5m
fuzz-go: setup ## Fuzz all that the Go library reads from nodes, FUZZ_TIME=5m for each of three targets
	FUZZ_TIME=$(FUZZ_TIME) TARGETS="go_reader go_handshake go_messages" chaos-tests/fuzz/run

##@ Long trials
.PHONY: test-long chaos soak test-operations test-findings test-week test-watchers test-full \
	test-year test-memory test-power test-gunicorn test-edges test-firewalls test-many-edges

test-long: ## Run all tests with a new seed, the package check, the planted bugs, the search for seeds and the soak
	$(MAKE) --keep-going TEST_SEED=$(NEW_SEED) TEST_SEEDS=500 test test-nightly test-planted sim soak

chaos: setup ## Every fault against real nodes in network namespaces, under load (an hour; needs root)
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests live --messages --out docs/design
	target/release/chaos-tests live --state --out docs/design
	target/release/chaos-tests live --isolation --out docs/design

MINUTES ?= 30
soak: ## 200 clients of all kinds on three nodes that are paused in turn, for MINUTES=30
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests soak --minutes $(MINUTES)

test-operations: ROUNDS = 10
test-operations: setup build-lab ## Run applications while an operator restarts and deploys, ROUNDS=10 times
	$(LAB) operations $(RELEASE) --rounds $(ROUNDS)
	$(LAB) operations.three_hosts $(RELEASE) --rounds $(ROUNDS)

test-findings: build setup ## Cause every finding on real nodes, also those that take 15 minutes
	$(LAB) findings --zmesh target/release/zmesh --long

test-week: build setup ## Play a small team's week in an hour: no false alert, and one for each trouble
	$(LAB) week --zmesh target/release/zmesh $(WEEK)

test-watchers: setup build-lab ## Compare the watchers of all libraries with a get, after 200 random faults
	$(LAB) watchers $(RELEASE) $(WATCHERS)

test-full: build setup ## Restart, kill, join, back up and restore three full nodes with slow disks
	$(LAB) full --zmesh target/release/zmesh $(FULL)

test-year: build setup ## Age three nodes with 256 MiB each by a year, in half an hour
	$(LAB) year --zmesh target/release/zmesh $(YEAR)

test-memory: ## Overload three nodes with 512 MiB each for ten minutes, beside healthy clients
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests overload

ROUNDS ?= 100
test-power: ## Kill all nodes with disks under load, ROUNDS=100 times: three nodes, and then one
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests power --nodes 3 --rounds $(ROUNDS)
	target/release/chaos-tests power --nodes 1 --rounds $(ROUNDS)

target/trials/installed: packaging/python/trials/requirements.txt
	python3 -m venv target/trials
	target/trials/bin/pip install --quiet --requirement $<
	touch $@

test-gunicorn: build target/trials/installed ## Kill nodes under a FastAPI application with pyzmesh
	$(TRIAL)/gunicorn_kills.py target/release/zmesh 300

test-edges: build setup ## Run edges behind NAT on a slow line, ten minutes offline; needs root
	$(EDGES).line 600

test-firewalls: build setup ## Run an edge behind Tinyproxy and nginx, with restarts and breaks; needs root
	$(EDGES).firewalls

test-many-edges: build setup ## Run a hub with 100 edges, and with 1000 generated uplinks; needs root
	$(EDGES).crowd 100 1000

##@ Measurements
.PHONY: performance python-performance go-performance edge-performance wss-performance detect

performance: ## Measure beside ZeroMQ and NATS, for docs/design/results-performance.md (15 minutes, nothing else running)
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests performance

python-performance: build target/trials/installed ## Compare pyzmesh with nats-py; needs nats-server
	$(TRIAL)/compare.py target/release/zmesh nats-server

go-performance: build ## Compare the Go library with nats.go; needs nats-server
	cd packaging/go/bench && go build -buildvcs=false -o $(CURDIR)/target/go/bench .
	TEST_ZMESH=$(GO_NODE) target/go/bench

edge-performance: build setup ## Compare an uplink with a NATS leaf node; needs nats-server
	$(EDGES).rate nats-server 3000000

wss-performance: build setup ## Compare an uplink over WSS and nginx with a direct one
	$(EDGES).wss_rate 1000000

detect: ## Measure failure detection, for docs/design/results-detection.md and results-packet-loss.md (an hour)
	$(CARGO) run --locked --release -p chaos-tests -- detect --out docs/design
	$(CARGO) run --locked --release -p chaos-tests -- detect --lossy 60 --out docs/design
