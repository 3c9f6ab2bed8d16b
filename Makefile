# The commands of this project. `make help` lists them.

CARGO ?= cargo

# Debian has `tc` and `nft` in folders that only root searches by default.
export PATH := $(PATH):/usr/sbin:/sbin

# All random choices of the tests follow this seed.
export TEST_SEED ?= 0
export PROPTEST_RNG_SEED = $(TEST_SEED)

.PHONY: help setup build build-pgo fmt tidy lint lint-scripts lint-python lint-js lint-boards lint-shell lint-windows check test \
	test-long test-nightly live chaos soak test-memory test-power test-full sim detect fuzz console performance \
	deb test-deb test-chart test-findings test-image test-operations test-upgrade windows wheels dist test-dist \
	test-gunicorn python-performance test-three-hosts test-csharp test-java \
	lint-go lint-go-plain test-go test-go-windows fuzz-go go-performance \
	test-edges test-firewalls test-many-edges sim-edges edge-performance wss-performance test-watchers test-week

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## Install what the tests need (Debian packages, npm): .ci/setup lists it
	@.ci/setup

build: ## Build the program for use: target/release/zmesh
	$(CARGO) build --locked --release -p zmesh

build-pgo: ## The same with profile-guided optimization: faster, but it compiles twice
	packaging/pgo/build

BUILD ?= build
deb: $(BUILD) target/tools/bin/cargo-deb ## Build the Debian package: target/debian/zmesh_*.deb
	packaging/build-deb

test-deb: deb ## Install, upgrade and remove the Debian package, in an overlay over this system
	packaging/test-deb

test-three-hosts: setup deb ## Follow docs/three-hosts.md with the package, in namespaces
	packaging/test-three-hosts

test-chart: ## Render the Helm chart, and check it against the schemas of Kubernetes
	packaging/test-chart

test-image: build ## Build the image with Docker, and run the nodes of docker-compose.yml
	packaging/test-image

LAB = PYTHONPATH=chaos-tests/clients target/programs/bin/python -B -m
RELEASE = --zmesh target/release/zmesh --rust target/release/examples
BUILD_LAB = $(CARGO) build --locked --release -p zmesh -p zmesh-client -p chaos-tests --bins \
	--example shop --example adapter

test-operations: ROUNDS = 10
test-operations: setup ## Run applications while an operator restarts and deploys, ROUNDS=10 times
	$(BUILD_LAB)
	$(LAB) operations $(RELEASE) --rounds $(ROUNDS)
	$(LAB) operations.three_hosts $(RELEASE) --rounds $(ROUNDS)

test-findings: build setup ## Cause every finding on real nodes, also those that take 15 minutes
	$(LAB) findings --zmesh target/release/zmesh --long

test-week: build setup ## Play a small team's week in an hour: no false alert, and one for each trouble
	$(LAB) week --zmesh target/release/zmesh $(WEEK)

test-watchers: setup ## Compare the watchers of all libraries with a get, after 200 random faults
	$(BUILD_LAB)
	$(LAB) watchers $(RELEASE) $(WATCHERS)

test-full: build setup ## Restart, kill, join, back up and restore three full nodes with slow disks
	$(LAB) full --zmesh target/release/zmesh $(FULL)

RATE ?= 20000
PREVIOUS = e0530be6
test-upgrade: setup ## Upgrade a mesh from the previous release, at RATE=20000 a second (needs root)
	$(BUILD_LAB)
	set -e; older=$$(packaging/build-older $(PREVIOUS)); \
	for flags in "" --disks "--disks --key"; do \
		target/release/chaos-tests upgrade --from "$$older" --rate $(RATE) $$flags; \
	done; \
	$(LAB) full $(RELEASE) --from "$$older" --tasks 200000 --values 200000 --disk-rate 0 \
		--phases restart-others restart-owner power; \
	$(LAB) full $(RELEASE) --from "$$older" --tasks 200000 --values 200000 --disk-rate 0 \
		--phases restart-owner death join; \
	$(LAB) scenarios $(RELEASE) --node "$$older"
	git archive --prefix=target/older/pyzmesh/ $(PREVIOUS):packaging/python/src | tar -x
	$(LAB) scenarios $(RELEASE) --clients pyzmesh --pyzmesh target/older/pyzmesh
	git archive --prefix=target/older/pyzmesh-0.2.0/ 62f4f209:packaging/python/src | tar -x
	$(LAB) scenarios $(RELEASE) --clients pyzmesh --pyzmesh target/older/pyzmesh-0.2.0 --oldest

windows: setup ## Build the program for Windows, and test its service under Wine (long at first)
	packaging/windows/build
	packaging/windows/test

wheels: ## Build the wheels zmesh-node and pyzmesh, and an archive of the program: target/dist
	packaging/wheel/build

dist: ## Build all files of a release with their checksums: target/dist (long at first)
	$(MAKE) deb BUILD=build-pgo
	packaging/windows/build --release
	packaging/dist

test-dist: ## Check the checksums in target/dist, and run meshes from the wheel and the archive for Linux
	packaging/test-dist

target/tools/bin/cargo-deb:
	$(CARGO) install --locked --root target/tools cargo-deb@3.8.0

fmt: ## Format all code
	$(CARGO) fmt --all

tidy: ## Check the format, the rules for the code, and the pages, without compiling the product
	$(CARGO) fmt --all --check
	$(CARGO) test --locked --quiet --no-fail-fast -p zmesh-tidy

lint-scripts: lint-go lint-python lint-js lint-boards lint-shell ## Run the linters of all scripts

lint: ## Run clippy with warnings as errors
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings

lint-python: setup ## Check Python with ruff and mypy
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

lint-windows: ## Check the code for Windows with clippy (installs cross-compilers from Debian)
	packaging/windows/lint

check test test-nightly live: export RUSTC_WRAPPER ?= $(CURDIR)/.ci/rustc

check: tidy lint ## Format, tidy, clippy and the fast tests
	$(CARGO) test --locked -p zmesh-gossip -p zmesh-partition -p zmesh-zmtp -p zmesh-core \
		-p zmesh-handshake -p zmesh-client -p zmesh-node-data -p zmesh-node -p zmesh

# Most tests wait for nodes and clients, so four more than there are processors run at a time.
TEST_THREADS ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 4)))
test live: export RUST_TEST_THREADS = $(TEST_THREADS)

# Some tests create network namespaces. Where the kernel permits it, other users than root can do
# this as root of a user namespace.
AS_ROOT := $(shell [ "$$(id -u)" = 0 ] || \
	unshare --map-root-user echo unshare --map-root-user 2>/dev/null)

# All commands select the same packages, because other features would compile the nodes again.
TESTS = $(AS_ROOT) $(CARGO) test --locked --workspace --no-fail-fast

test: ## Run the linters and tests, with fixed seeds: TEST_SEED=0
	@AS_ROOT='$(AS_ROOT)' .ci/test $(TESTS)

# A seed that nobody has run, unless one is given.
NEW_SEED := $(if $(filter file,$(origin TEST_SEED)),$(shell date +%s)000,$(TEST_SEED))
test-long: ## Run all tests with a new seed, the package check, the planted bugs, the search for seeds and the soak
	$(MAKE) --keep-going TEST_SEED=$(NEW_SEED) TEST_SEEDS=500 test test-nightly test-planted sim soak

test-nightly: ## Run the tests that `make test` skips: the package check, and frequent gets
	$(TESTS) --tests nightly_

test-planted: ## Check that the simulation finds each bug in chaos-tests/planted
	chaos-tests/planted/run

live: setup ## Run only the tests with real processes and real ZeroMQ clients
	$(TESTS) --test program --test chaos --test client --test live --examples

chaos: setup ## Every fault against real nodes in network namespaces, under load (an hour; needs root)
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests live --messages --out docs/design
	target/release/chaos-tests live --state --out docs/design
	target/release/chaos-tests live --isolation --out docs/design

MINUTES ?= 30
soak: ## 200 clients of all kinds on three nodes that are paused in turn, for MINUTES=30
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests soak --minutes $(MINUTES)

test-memory: ## Overload three nodes with 512 MiB each for ten minutes, beside healthy clients
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests overload

TRIAL = PYTHONPATH=packaging/python/src target/trials/bin/python packaging/python/trials

target/trials/installed: packaging/python/trials/requirements.txt
	python3 -m venv target/trials
	target/trials/bin/pip install --quiet --requirement $<
	touch $@

test-gunicorn: build target/trials/installed ## Kill nodes under a FastAPI application with pyzmesh
	$(TRIAL)/gunicorn_kills.py target/release/zmesh 300

python-performance: build target/trials/installed ## Compare pyzmesh with nats-py; needs nats-server
	$(TRIAL)/compare.py target/release/zmesh nats-server

JOB_EXAMPLES = python3 -B chaos-tests/clients/job_examples.py --zmesh target/release/zmesh --

GO = cd packaging/go && GOWORK=$(CURDIR)/packaging/go/debian.work
GO_PACKAGES = ./... ../../examples/go/...
GO_NODE ?= target/release/zmesh
GO_TEST = $(GO) TEST_ZMESH=$(abspath $(GO_NODE)) go test -count=1 -timeout=5m

lint-go: setup ## Check Go with gofmt and go vet, also for Windows
	! gofmt -l packaging/go examples/go 2>&1 | grep .
	$(GO) go vet -tags=wine $(GO_PACKAGES)
	$(GO) CGO_ENABLED=0 GOOS=windows go vet . ./zmeshtest ../../examples/go/windows_service

test-go: build setup ## Test the Go library with the race detector, and its examples
	$(GO_TEST) -race -parallel=4 ./...
	$(GO_TEST) ../../examples/go/...

test-go-windows: build setup ## Run the Go worker as a Windows service under Wine; needs wine64
	$(GO_TEST) -tags=wine -run=Windows -v ../../examples/go

lint-go-plain: ## Check the Go example with a plain socket; needs a module proxy, pkg-config and libzmq
	cd examples/go/plain_socket && go vet .

FUZZ_TIME ?= 5m
fuzz-go: setup ## Fuzz all that the Go library reads from nodes, FUZZ_TIME=5m for each of three targets
	$(GO) go test -run=NONE -fuzztime=$(FUZZ_TIME) -fuzz=Reader ./internal/zmtp
	$(GO) go test -run=NONE -fuzztime=$(FUZZ_TIME) -fuzz=Handshake ./internal/zmtp
	$(GO) go test -run=NONE -fuzztime=$(FUZZ_TIME) -fuzz=Messages .

go-performance: build setup ## Compare the Go library with nats.go; needs nats-server and Debian's nats.go
	packaging/go/bench/build
	TEST_ZMESH=$(GO_NODE) target/go/bench

test-csharp: build ## Run the C# examples while their nodes fail; needs the .NET SDK 8 or later
	set -e; for it in examples/csharp/*/; do dotnet build --disable-build-servers -v q $$it; done
	python3 chaos-tests/clients/failover_examples.py target/release/zmesh target/csharp/bin/NAME/debug/NAME
	$(JOB_EXAMPLES) $(CURDIR)/target/csharp/bin/NAME/debug/NAME

test-java: build ## Run the Java examples while their nodes fail; needs a JDK, and Maven or JEROMQ=FILE.jar
	$(if $(JEROMQ),,cd examples/java && mvn --quiet dependency:copy-dependencies)
	$(JOB_EXAMPLES) java -cp '$(abspath $(or $(JEROMQ),examples/java/target/dependency/*))' \
		$(CURDIR)/examples/java/NAME.java

ROUNDS ?= 100
test-power: ## Kill all nodes with disks under load, ROUNDS=100 times: three nodes, and then one
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests power --nodes 3 --rounds $(ROUNDS)
	target/release/chaos-tests power --nodes 1 --rounds $(ROUNDS)

EDGES = TEST_ZMESH=target/release/zmesh $(LAB) edges

test-edges: build setup ## Run edges behind NAT on a slow line, ten minutes offline; needs root
	$(EDGES).line 600

test-firewalls: build setup ## Run an edge behind Tinyproxy and nginx, with restarts and breaks; needs root
	$(EDGES).firewalls

wss-performance: build setup ## Compare an uplink over WSS and nginx with a direct one
	$(EDGES).wss_rate 1000000

test-many-edges: build setup ## Run a hub with 100 edges, and with 1000 generated uplinks; needs root
	$(EDGES).crowd 100 1000

edge-performance: build setup ## Compare an uplink with a NATS leaf node; needs nats-server
	$(EDGES).rate nats-server 3000000

sim-edges: ## Simulate hubs and their edges with faults, SEEDS=1000 of them
	$(CARGO) run --locked --release -p chaos-tests -- sim --edges --first $(NEW_SEED) --seeds $(SEEDS)

SEEDS ?= 1000
sim: ## Simulate whole meshes with faults, SEEDS=1000 of them, from a first seed nobody has run
	$(CARGO) run --locked --release -p chaos-tests -- sim --first $(NEW_SEED) --seeds $(SEEDS)
	$(CARGO) run --locked --release -p chaos-tests -- sim --followers --first $(NEW_SEED) --seeds $(SEEDS)

detect: ## Measure failure detection, for docs/design/results-detection.md and results-packet-loss.md (an hour)
	$(CARGO) run --locked --release -p chaos-tests -- detect --out docs/design
	$(CARGO) run --locked --release -p chaos-tests -- detect --lossy 60 --out docs/design

performance: ## Measure beside ZeroMQ and NATS, for docs/design/results-performance.md (15 minutes, nothing else running)
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests performance

RUNS ?= 1000000
fuzz: ## Fuzz all that a node reads from others, RUNS=1000000 inputs a target (needs cargo-fuzz)
	RUNS=$(RUNS) chaos-tests/fuzz/run

console: ## Take the screenshot of the console for the README, of the demo (nothing else running)
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests console
