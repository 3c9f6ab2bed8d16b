# The commands of this project. `make help` lists them.

CARGO ?= cargo

# Debian has `tc` and `nft` in folders that only root searches by default.
export PATH := $(PATH):/usr/sbin:/sbin

.PHONY: help setup build fmt lint lint-python lint-js check test live chaos soak test-memory test-power sim detect fuzz console performance \
	deb test-deb test-chart test-image test-upgrade windows wheels dist test-dist

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## Install what the tests need (Debian packages, npm): .ci/setup lists it
	@.ci/setup

build: ## Build the program for use: target/release/zmesh
	$(CARGO) build --locked --release -p zmesh

deb: build target/tools/bin/cargo-deb ## Build the Debian package: target/debian/zmesh_*.deb
	packaging/build-deb

test-deb: deb ## Install, upgrade and remove the Debian package, in an overlay over this system
	packaging/test-deb

test-chart: ## Render the Helm chart, and check it against the schemas of Kubernetes
	packaging/test-chart

test-image: build ## Build the image with Docker, and run the nodes of docker-compose.yml
	packaging/test-image

RATE ?= 20000
test-upgrade: ## Upgrade a mesh from the last release, under load, RATE=20000 a second (needs root)
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	from=$$(packaging/build-older) && target/release/chaos-tests upgrade --from "$$from" --rate $(RATE) && \
	target/release/chaos-tests upgrade --from "$$from" --rate $(RATE) --key

windows: setup ## Build the program for Windows, and test its service under Wine (long at first)
	packaging/windows/build
	packaging/windows/test

wheels: ## Build the wheels zmesh-node and pyzmesh, and an archive of the program: target/dist
	packaging/wheel/build

dist: deb ## Build all files of a release with their checksums: target/dist (long at first)
	packaging/windows/build --release
	packaging/dist

test-dist: ## Check the checksums in target/dist, and run meshes from the wheel and the archive for Linux
	packaging/test-dist

target/tools/bin/cargo-deb:
	$(CARGO) install --locked --root target/tools cargo-deb@3.8.0

fmt: ## Format all code
	$(CARGO) fmt --all

lint: ## Check the format, and clippy with warnings as errors
	$(CARGO) fmt --all --check
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings

lint-python: setup ## Check pyzmesh with ruff and mypy
	target/programs/bin/ruff format --check
	target/programs/bin/ruff check
	cd packaging/python && ../../target/programs/bin/mypy

lint-js: setup ## Check JavaScript with eslint
	node_modules/.bin/eslint

check: lint ## Format, clippy and the fast tests
	ZMESH_SEEDS=30 $(CARGO) test --locked -p zmesh-gossip -p zmesh-partition -p zmesh-zmtp -p zmesh-core \
		-p zmesh-node -p zmesh

# Most tests wait for nodes and clients, so one more than there are processors runs at a time.
TEST_THREADS ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 1)))
test live: export RUST_TEST_THREADS = $(TEST_THREADS)

# Some tests create network namespaces. Where the kernel permits it, other users than root can do
# this as root of a user namespace.
AS_ROOT := $(shell [ "$$(id -u)" = 0 ] || \
	unshare --map-root-user echo unshare --map-root-user 2>/dev/null)

# The first letters of their files divide the tests into three groups. All commands select the same
# packages, because other features would compile the nodes a second time.
TESTS = $(AS_ROOT) $(CARGO) test --locked --workspace --no-fail-fast
LIVE = --test '[cl]*'
SIMULATED = --test 's*'
OTHERS = --lib --bins --test '[!cls]*'

# While the live tests wait for processes, the simulations compute. All others come later, because
# one of them compiles the packaged crates.
test: setup lint lint-python lint-js ## Run everything that CI runs
	$(TESTS) --no-run
	@log=$$(mktemp); trap 'rm -f $$log' EXIT; trap 'kill 0' INT; \
	nice -n 19 $(TESTS) $(SIMULATED) >$$log 2>&1 & \
	$(TESTS) $(LIVE); live=$$?; \
	wait $$!; simulated=$$?; cat $$log; \
	$(TESTS) $(OTHERS); others=$$?; \
	$(TESTS) --doc; documented=$$?; \
	exit $$((live | simulated | others | documented))

live: setup ## Run only the tests with real processes and real ZeroMQ clients
	$(TESTS) --test program $(LIVE)

chaos: setup ## Every fault against real nodes in network namespaces, under load (minutes; needs root)
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests live

MINUTES ?= 30
soak: ## 200 clients of all kinds on three nodes that are paused in turn, for MINUTES=30
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests soak --minutes $(MINUTES)

test-memory: ## Overload three nodes with 512 MiB each for ten minutes, beside healthy clients
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests overload

ROUNDS ?= 100
test-power: ## Kill all nodes with disks under load, ROUNDS=100 times: three nodes, and then one
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests power --nodes 3 --rounds $(ROUNDS)
	target/release/chaos-tests power --nodes 1 --rounds $(ROUNDS)

SEEDS ?= 1000
sim: ## Simulate whole meshes with faults, SEEDS=1000 of them, from a first seed nobody has run
	$(CARGO) run --locked --release -p chaos-tests -- sim --seeds $(SEEDS)

detect: ## Measure how soon the dead are found, for docs/results-detection.md (long)
	$(CARGO) run --locked --release -p chaos-tests -- detect --out docs

performance: ## Measure beside ZeroMQ and NATS, for docs/results-performance.md (15 minutes, nothing else running)
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests performance

RUNS ?= 1000000
fuzz: ## Fuzz all that a node reads from others, RUNS=1000000 inputs a target (needs cargo-fuzz)
	RUNS=$(RUNS) chaos-tests/fuzz/run

console: ## Take the screenshot of the console for the README, of the demo (nothing else running)
	$(CARGO) build --locked --release -p zmesh -p chaos-tests
	target/release/chaos-tests console
