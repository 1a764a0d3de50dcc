# A thin layer over cargo and deploy/setup.sh. `make help` lists what there is.
#
# Every step builds with --locked, says its name, and says its seconds. Only `make fix`, `make
# reference` and `make mutants` write to tracked files.

SHELL := /bin/sh
.DEFAULT_GOAL := help
# Steps run one after the other, except where tests run. There, steps that only compute have a lower
# priority, and take the time that the tests with real clocks leave.
ifdef STARLING_SIDE_BY_SIDE
ASIDE := nice -n 10
# These would wait for each other at cargo's lock.
doctests: | tidy
lint: | doctests
else
.NOTPARALLEL:
endif

# Empty unless the pinned toolchain is installed under another name only; see the script.
TOOLCHAIN := $(shell deploy/setup.sh toolchain)
ifneq ($(TOOLCHAIN),)
export RUSTUP_TOOLCHAIN := $(TOOLCHAIN)
endif

# What `make demo` and `make bench-help` pass on, for instance ARGS=--no-shell.
ARGS ?=

# What `make unit` tests.
CRATE ?= protocol
ONLY ?=

# The worlds of `make sim`, `make replay` and `make past-fixes`: small, large, or one small family.
WORLD ?= small

# How many fresh seeds `make sim` runs; the tests run fixed ones.
SEEDS ?= $(if $(filter large,$(WORLD)),200,5000)

# The unoptimised build is for the demo, unit tests, doctests and lints. Optimised unit tests would
# compile each crate a second time, which takes longer than to run them. All other tests use the
# second build. Each selects the whole workspace, so that cargo chooses the same features for the
# crates beneath, and compiles them once.
QUICK := --workspace --locked --profile dev --no-default-features --features rocksdb
EDITED := --workspace --locked --profile test
# As one unit each, these crates run the simulator 1.7 times as fast, and compile as quickly. But an
# edit then compiles all of a crate again, so `make replay` and plain cargo keep many units.
ONE_UNIT := common crdt protocol ring simulator store wire
TESTED := $(EDITED) $(ONE_UNIT:%=--config profile.test.package.starling-%.codegen-units=1)

# The test binaries of each tier. The pure ones wait for no clock, socket or disk, so that no load
# can make them fail.
QUICK_TESTS := --example chat --example shop --test client --test features --test kinds --test models
QUICK_PURE := models simulator starling_common starling_protocol starling_wire ring crdt kinds
LONG_TESTS := --test processes --test ring_models --test simulation
LONG_PURE := ring_models simulation

# The commit of the previous release, 0.7.0. A cluster of it must be able to upgrade and roll back.
RELEASES ?= 22a81349

SUMMARY := $(abspath $(or $(CARGO_TARGET_DIR),target))/test-summary

# How long `make chaos` goes on, and each target of `make fuzz`.
MINUTES ?= 10

# How many keys `make drill` writes.
KEYS ?= 4000000

# The targets that `make fuzz` runs; all if there is none.
TARGETS ?=

# Where `make install` puts the command: for everybody with PREFIX=/usr/local.
PREFIX ?= $(HOME)/.local
DESTDIR ?=

# What `make install` and `make package` take. With BINARY=path, they build nothing.
RELEASED := $(or $(CARGO_TARGET_DIR),target)/release/starling
OPTIMISED := $(or $(CARGO_TARGET_DIR),target)/dist/starling
PACKAGED := $(or $(BINARY),$(OPTIMISED))
BINARY ?= $(RELEASED)

# After `make install`, the demo needs no second build. Otherwise the unit tests share its build.
DEBUG := $(or $(CARGO_TARGET_DIR),target)/debug/starling
DEMO := $(or $(wildcard $(RELEASED)),$(DEBUG))
SIMULATE := $(dir $(DEBUG))simulate
REPLAY := cargo build $(EDITED) --bin simulate && $(SIMULATE) replay $(WORLD)
REPLAY_OVER_QUIC := cargo test $(EDITED) --test simulation replay -- --ignored --nocapture

# $(call step,NAME,COMMAND): the recipe line that runs one step. The command has no comma and no
# single quote.
step = @deploy/step.sh '$(1)' '$(2)'

# $(call all_of,ARGUMENTS): makes targets, goes on after failures, and records them in the summary.
all_of = +@STARLING_SUMMARY=$(SUMMARY) $(MAKE) --no-print-directory --keep-going \
	--assume-old=setup $(1) || echo 'make: FAILED; steps that need a failed one were skipped' >>$(SUMMARY)

SIDE_BY_SIDE := --jobs=3 STARLING_SIDE_BY_SIDE=yes

.PHONY: help demo install package test test-all test-long setup test-programs check format tidy \
	lint lint-script lean doc quick-build quick-pure quick-real long-build long-pure long-real \
	tested-node unit doctests mutants simulate sim replay past-fixes chaos release-check crates newest upgrade chart gateway redis \
	deny semver instructions storage vm fuzz fix reference bench costs drill deaths drill-build bench-help clean $(RELEASED) $(OPTIMISED) $(DEBUG)

# Most targets compile whole crates once. Incremental data would only cost them time and gigabytes.
unit replay: export CARGO_INCREMENTAL = 1
export CARGO_INCREMENTAL ?= 0

# A test must not pass or fail by chance. `make unit` and plain cargo draw new cases.
test test-long: export PROPTEST_RNG_SEED ?= 1

help: ## Lists the targets.
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/  make \1\t\2/p' Makefile | expand -t 20

# Without a terminal it ends with the verdict, so that a script can wait for that.
demo: $(DEMO) ## Three nodes, real data, a node killed on the way, every answer checked; ARGS=...
	@$(if $(ARGS),,[ -t 0 ] && [ -t 1 ] || set -- --no-shell;) \
		"$(DEMO)" demo $(ARGS) "$$@"

install: $(BINARY) ## The command, its manual and completions, for this user; PREFIX=/usr/local.
	$(call step,install,deploy/install.sh $(BINARY) $(DESTDIR)$(PREFIX))
	@[ -n "$(DESTDIR)" ] || command -v starling || echo "Add $(PREFIX)/bin to your PATH."

package: $(PACKAGED) ## A tarball and a Debian package in target/packages; BINARY=... takes a built one.
	$(call step,package,deploy/package.sh $(PACKAGED) target/packages)

$(RELEASED):
	$(call step,release build,deploy/setup.sh optimised \
		cargo build --release --locked --package starling-node)

$(OPTIMISED):
	$(call step,optimised build,deploy/setup.sh optimised \
		cargo build --profile dist --locked --package starling-node)

$(DEBUG): setup
	$(call step,build,cargo build $(QUICK) --bin starling)

test: setup ## Unit tests, models, the demo, and each feature on real processes.
	@mkdir -p $(dir $(SUMMARY)) && : >$(SUMMARY)
	$(call all_of,quick-build)
	$(call all_of,$(SIDE_BY_SIDE) quick-real quick-pure)
	@deploy/summary.sh $(SUMMARY)
	@echo 'Left out: lints, doctests, most simulations, tests under load and real faults, and tests'
	@echo 'that need root or outside programs. `make test-all` runs those too.'

test-all: test test-long ## Everything that must pass; what CI runs. Installs test programs.

test-long: setup test-programs ## The part of `make test-all` that `make test` leaves out.
	@mkdir -p $(dir $(SUMMARY)) && : >$(SUMMARY)
	$(call all_of,format long-build)
	$(call all_of,$(SIDE_BY_SIDE) long-real long-pure lint lint-script)
	@deploy/summary.sh $(SUMMARY)

setup: ## Finds or installs libclang and RocksDB, once per user.
	$(call step,setup,deploy/setup.sh)

test-programs: ## Installs the outside programs that some tests need, if they are missing.
	$(call step,test programs,deploy/setup.sh tests)

check: format tidy lint lint-script ## Formatting, house rules, lints.

format:
	$(call step,format,cargo fmt --all --check)

tidy: setup ## The numbered rules of CONTRIBUTING.md, and all links.
	$(call step,tidy,$(ASIDE) cargo test $(QUICK) --quiet --test repository)

lint: setup
	$(call step,lint,$(ASIDE) cargo clippy $(QUICK) --all-targets -- -D warnings)

lint-script: test-programs
	$(call step,scripts,deploy/lint_script.sh)

lean: setup
	$(call step,lint without rocksdb,cargo clippy --workspace --lib --bins --locked \
		--no-default-features -- -D warnings)

doc: setup
	$(call step,doc,RUSTDOCFLAGS=-Dwarnings cargo doc $(QUICK) --no-deps --document-private-items)

quick-build: setup
	$(call step,build of the tests,deploy/test_binaries.sh quick build $(QUICK) --lib \
		&& deploy/test_binaries.sh quick add $(TESTED) $(QUICK_TESTS) \
		&& cargo build $(TESTED) --bin starling)

quick-pure:
	@$(ASIDE) deploy/test_binaries.sh quick only $(QUICK_PURE)

quick-real:
	@STARLING_STEPS=2 RUST_TEST_THREADS=3 deploy/test_binaries.sh quick except $(QUICK_PURE)
	$(call step,demo,$(DEBUG) demo --no-shell)

# Otherwise the tests of real processes would call plain cargo, which builds the node again.
tested-node: setup
	$(call step,build of the node,cargo build $(TESTED) --bin starling)

chaos gateway redis reference $(RELEASES:%=upgrade-from-%): export STARLING_BINARY ?= $(abspath $(DEBUG))

long-build: setup
	$(call step,build of the long tests,deploy/test_binaries.sh long build $(TESTED) $(LONG_TESTS) \
		&& cargo build $(TESTED) --bin starling --examples)

long-pure:
	@$(ASIDE) deploy/test_binaries.sh long only $(LONG_PURE)

# Most of these tests wait, so more of them run at a time than there are cores.
long-real:
	@STARLING_STEPS=2 RUST_TEST_THREADS=3 deploy/test_binaries.sh long except $(LONG_PURE)

unit: setup ## The unit tests of one crate: CRATE=protocol, and ONLY=part of their names.
	$(call step,unit tests,cargo test --locked --profile dev --package starling-$(CRATE) --lib \
		--all-features $(ONLY))

doctests: setup
	$(call step,doctests,$(ASIDE) cargo test $(QUICK) --doc --no-fail-fast)

mutants: setup ## Searches for seeds that catch the deliberate bugs, and records them.
	$(call step,mutants,cargo test $(TESTED) --quiet --test simulation mutant -- --ignored --nocapture)
	$(call step,mutants of unit tests,cargo test $(QUICK) --quiet --lib mutant -- --ignored)

simulate: setup
	$(call step,build of the simulator,cargo build $(TESTED) --bin simulate)

sim: simulate ## The simulator alone, with assertions, on SEEDS=n fresh seeds of WORLD=small or large.
	$(call step,simulation,STARLING_SEEDS=$(SEEDS) $(SIMULATE) seeds $(WORLD))

replay: setup ## Repeats a run of the simulator: WORLD=... STARLING_SEED=n, or STARLING_WIRE_SEED=n.
	$(if $(STARLING_SEED)$(STARLING_WIRE_SEED),,$(error Name the run: make replay STARLING_SEED=n))
	$(call step,replay,$(if $(STARLING_SEED),$(REPLAY),$(REPLAY_OVER_QUIC)))

past-fixes: simulate ## Undoes past fixes, and shows how soon fresh seeds of WORLD=... notice each.
	$(call step,past fixes,$(SIMULATE) past-fixes $(WORLD))

chaos: export STARLING_CHAOS_SEED ?= $(strip $(shell od -An -N4 -tu4 /dev/urandom))
chaos: tested-node test-programs ## Five real nodes under cuts, kills, full disks, wrong clocks, for MINUTES=n.
	$(call step,chaos,STARLING_CHAOS_SECONDS=$$(($(MINUTES) * 60)) cargo test $(TESTED) \
		--test processes chaos:: -- --nocapture)

fuzz: setup ## Feeds each parser with bytes that coverage guides, for MINUTES=n; TARGETS=...
	$(call step,fuzz,deploy/fuzz.sh $(MINUTES) $(TARGETS))

release-check: deny semver lean doc mutants crates newest upgrade chart gateway redis instructions storage vm ## What must pass before a release, besides `make test-all`.

deny: setup ## Checks the licences, sources, duplicates and advisories of all dependencies.
	$(call step,dependencies,deploy/cargo_checks.sh deny)

semver: setup ## Checks that crdt, ring and starling-testing are compatible with the last release.
	$(call step,semver,deploy/cargo_checks.sh semver $(lastword $(RELEASES)))

crates: setup ## Packages each crate and compiles it from its package alone.
	$(call step,crates,deploy/crates.sh)

chart: test-programs ## Checks the Helm chart against the schemas of Kubernetes.
	$(call step,chart,deploy/check_chart.sh)

gateway: tested-node test-programs ## Tests the gateway behind nginx, with a browser and a generated client.
	$(call step,gateway,deploy/check_gateway.sh $(TESTED))

redis: tested-node ## Runs the Redis libraries of six languages against the front.
	$(call step,Redis libraries,deploy/check_redis.sh $(TESTED))

instructions: ## Fails if an operation takes 5 % more instructions than recorded.
	$(call step,instructions,deploy/setup.sh optimised deploy/check_instructions.sh)

storage: $(BINARY) ## Fails if an operation takes a quarter more lookups or bytes than recorded.
	$(call step,storage,deploy/check_storage.sh $(BINARY))

vm: setup $(BINARY) ## The package in a virtual Debian: an upgrade, a kill and power cuts. Needs root.
	$(call step,virtual machine,deploy/vm/host.sh $(lastword $(RELEASES)) $(BINARY))

newest: setup ## Lints with the newest versions of all dependencies.
	$(call step,newest dependencies,deploy/newest.sh)

upgrade: $(RELEASES:%=upgrade-from-%) ## A rolling upgrade from the previous release and back.

upgrade-from-%: tested-node
	$(call step,upgrade from $*,STARLING_PREDECESSOR=$$(deploy/predecessor.sh $*) \
		&& export STARLING_PREDECESSOR \
		&& cargo test $(TESTED) --test processes -- upgrade:: --ignored --nocapture)

fix: setup ## Applies what clippy and rustfmt can repair.
	$(call step,fix lints,cargo clippy --fix --allow-dirty --allow-staged $(QUICK) --all-targets)
	$(call step,fix format,cargo fmt --all)

reference: tested-node ## Generates docs/reference from the code; CI checks that it is current.
	$(call step,reference,STARLING_WRITE_REFERENCE=yes cargo test $(TESTED) --quiet \
		--test processes reference::)

bench: $(BINARY) ## Starts three nodes, and prints the first tables of docs/performance.md.
	$(call step,bench,mkdir -p target && deploy/bench.sh $(BINARY) target/latency.svg)

drill-build:
	$(call step,release build,deploy/setup.sh optimised \
		cargo build --release --locked --package starling-node --package starling-drill)

costs: drill-build ## Ranks the CPU time of each feature, through each interface, against its floor.
	$(call step,costs,$(dir $(RELEASED))starling-drill $(BINARY) costs $(dir $(SUMMARY))costs.md)

deaths: drill-build test-programs ## Measures what the death of one node costs each kind of request.
	$(call step,deaths,tests/drill/namespaces.sh \
		$(dir $(RELEASED))starling-drill $(BINARY) deaths $(dir $(SUMMARY))deaths.svg)

drill: drill-build ## Takes a cluster with KEYS=n keys through a lost node, ring changes and a restore.
	$(call step,drill,$(dir $(RELEASED))starling-drill $(BINARY) $(KEYS) $(dir $(SUMMARY))drill.svg)

bench-help: $(DEMO) ## How to measure a cluster.
	@$(DEMO) bench --help $(ARGS)

clean: ## Removes what was built here; RocksDB in ~/.cache/starling stays.
	cargo clean
