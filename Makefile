# A thin layer over cargo and deploy/setup.sh. `make help` lists what there is.
#
# Every step builds with --locked, says its name, and says its seconds. Only `make fix`, `make
# reference` and `make mutants` write to tracked files.

SHELL := /bin/sh
.DEFAULT_GOAL := help
# Steps run one after the other, except in the second half of `make test`. There, steps that only
# compute have a lower priority, and take the time that the tests with real clocks leave.
ifdef STARLING_SIDE_BY_SIDE
ASIDE := nice -n 10
# These would wait for each other at cargo's lock.
lint: | doctests
lean: | lint
items: | lean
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

# How many fresh seeds `make sim` runs; `make test` runs fixed ones.
SEEDS ?= 1000

# The test binaries that wait for no clock, socket or disk, so that no load can make them fail.
PURE := simulation models simulator starling_common starling_protocol starling_wire ring ring_models crdt kinds

# The commits of earlier releases. A cluster of each must be able to upgrade.
RELEASES ?= 91aefd2 8baf3f1 d30d32a e34d3c5b

SUMMARY := $(abspath $(or $(CARGO_TARGET_DIR),target))/test-summary
PROCESSOR = $(shell LC_ALL=C lscpu | sed -n 's/^Model name: *//p' | head -n 1)

# How long `make chaos` goes on, and each target of `make fuzz`.
MINUTES ?= 10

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

# After `make install`, the demo needs no second build. Otherwise it is built as the tests build it,
# so that neither compiles again what the other has compiled.
DEBUG := $(or $(CARGO_TARGET_DIR),target)/debug/starling
DEMO := $(or $(wildcard $(RELEASED)),$(DEBUG))

STARLING := cargo run --release --locked --package starling-node --bin starling --

# $(call step,NAME,COMMAND): the recipe line that runs one step. The command has no comma and no
# single quote.
step = @deploy/step.sh '$(1)' '$(2)'

# $(call all_of,ARGUMENTS): makes targets, goes on after failures, and records them in the summary.
all_of = +@STARLING_SUMMARY=$(SUMMARY) $(MAKE) --no-print-directory --keep-going \
	--assume-old=setup $(1) || echo 'make: FAILED; steps that need a failed one were skipped' >>$(SUMMARY)

.PHONY: help demo install package test setup test-programs check format tidy lint lint-script lean doc items \
	build unit units pure-tests other-tests doctests mutants sim chaos release-check crates newest upgrade \
	chart gateway redis instructions fuzz fix reference bench bench-help clean \
	$(RELEASED) $(OPTIMISED) $(DEBUG)

# The longer checks that reuse what `make test` has compiled.
AFTER_TEST := sim mutants gateway redis $(RELEASES:%=upgrade-from-%)

# These compile whole crates once. Incremental data would only cost them time and gigabytes.
test $(DEBUG) $(AFTER_TEST): export CARGO_INCREMENTAL ?= 0
build $(DEBUG) doctests unit $(AFTER_TEST): \
	export RUSTC_WORKSPACE_WRAPPER := $(CURDIR)/deploy/opt_levels.sh

# What is installed or measured has all sources of randomness; see .cargo/config.toml.
$(RELEASED) $(OPTIMISED) instructions bench-help: export AWS_LC_SYS_NO_JITTER_ENTROPY := 0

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

$(RELEASED): setup
	$(call step,release build,cargo build --release --locked --package starling-node)

$(OPTIMISED): setup
	$(call step,optimised build,cargo build --profile dist --locked --package starling-node)

$(DEBUG): setup
	$(call step,build,cargo build --workspace --locked --bin starling)

test: setup test-programs ## Everything that must pass; what CI runs.
	@mkdir -p $(dir $(SUMMARY)) && : >$(SUMMARY)
	$(call all_of,format tidy build)
	@printf '\n== the rest side by side; each step is shown when it has ended\n'
	$(call all_of,--jobs=3 --assume-old=build STARLING_SIDE_BY_SIDE=yes other-tests pure-tests doc lint-script)
	@printf '\n== summary, on %s cores of %s\n' "$$(nproc)" "$(PROCESSOR)" && cat $(SUMMARY)
	@! grep -q FAILED $(SUMMARY) && printf '\n== all passed\n'

setup: ## Finds or installs libclang; builds RocksDB, once per user.
	$(call step,setup,deploy/setup.sh)

test-programs: ## Installs the outside programs that some tests need, if they are missing.
	$(call step,test programs,deploy/setup.sh tests)

check: format tidy lint lint-script lean doc ## Formatting, house rules, licences, lints, documentation.

format:
	$(call step,format,cargo fmt --all --check)

# Every step selects the workspace as a whole, so that cargo chooses the same features for the crates
# beneath each time, and compiles them once.
tidy: setup ## The numbered rules of CONTRIBUTING.md, and the licences of all dependencies.
	$(call step,tidy,cargo test --workspace --locked --quiet --test repository)

lint: setup
	$(call step,lint,$(ASIDE) cargo clippy --workspace --all-targets --locked -- -D warnings)

lint-script: test-programs
	$(call step,scripts,deploy/lint_script.sh)

lean: setup
	$(call step,lint without rocksdb,$(ASIDE) cargo clippy --workspace --lib --bins --locked \
		--no-default-features -- -D warnings)

# After `items`, which writes to the same directory.
doc: items
	$(call step,doc,RUSTDOCFLAGS=-Dwarnings $(ASIDE) cargo doc --workspace --no-deps --locked \
		--document-private-items)

items: setup ## Shows that the client still has the public items of earlier releases.
	$(call step,public items,$(ASIDE) deploy/public_items.sh)

build: setup
	$(call step,build of the tests,deploy/test_binaries.sh build)

units: pure-tests other-tests doctests ## The tests of `make test`: laws, models, simulation, real processes.

unit: setup ## The unit tests of one crate: CRATE=protocol, and ONLY=part of their names.
	$(call step,unit tests,cargo test --locked --package starling-$(CRATE) --lib --all-features \
		$(ONLY))

pure-tests: build
	@$(ASIDE) deploy/test_binaries.sh only $(PURE)

# Most of these tests wait, so more of them run at a time than there are cores.
other-tests: build
	@RUST_TEST_THREADS=5 deploy/test_binaries.sh except $(PURE) repository

doctests: setup
	$(call step,doctests,$(ASIDE) cargo test --workspace --locked --doc --no-fail-fast)

mutants: setup ## Searches for seeds that catch the deliberate bugs, and records them.
	$(call step,mutants,cargo test --workspace --locked --quiet --no-fail-fast --tests mutant \
		-- --ignored --nocapture)

sim: setup ## The simulator alone, with assertions and overflow checks, on SEEDS=n fresh seeds.
	$(call step,simulation,STARLING_SEEDS=$(SEEDS) cargo test --workspace --locked \
		--test simulation seeds::new_seeds -- --nocapture)

chaos: setup test-programs ## Five real nodes under cuts, kills, full disks, wrong clocks, for MINUTES=n.
	$(call step,chaos,STARLING_CHAOS_SECONDS=$$(($(MINUTES) * 60)) cargo test \
		--workspace --locked --test processes chaos:: -- --nocapture)

fuzz: setup ## Feeds each parser with bytes that coverage guides, for MINUTES=n; TARGETS=...
	$(call step,fuzz,deploy/fuzz.sh $(MINUTES) $(TARGETS))

release-check: mutants crates newest upgrade chart gateway redis instructions ## What must pass before a release, besides `make test`.

crates: setup ## Packages each crate and compiles it from its package alone.
	$(call step,crates,deploy/crates.sh)

chart: test-programs ## Checks the Helm chart against the schemas of Kubernetes.
	$(call step,chart,deploy/check_chart.sh)

gateway: setup test-programs ## Tests the gateway behind nginx, with a browser and a generated client.
	$(call step,gateway,deploy/check_gateway.sh)

redis: setup ## Runs the Redis libraries of six languages against the front.
	$(call step,Redis libraries,deploy/check_redis.sh)

instructions: setup ## Fails if an operation takes 5 % more instructions than recorded.
	$(call step,instructions,deploy/check_instructions.sh)

newest: setup ## Lints with the newest versions of all dependencies.
	$(call step,newest dependencies,deploy/newest.sh)

upgrade: $(RELEASES:%=upgrade-from-%) ## Rolling upgrades from earlier releases and back; RELEASES=...

upgrade-from-%: setup
	$(call step,upgrade from $*,STARLING_PREDECESSOR=$$(deploy/predecessor.sh $*) \
		&& export STARLING_PREDECESSOR \
		&& cargo test --workspace --locked --test processes -- upgrade:: redis::versions:: \
		--ignored --nocapture)

fix: setup ## Applies what clippy and rustfmt can repair.
	$(call step,fix lints,cargo clippy --fix --allow-dirty --allow-staged --workspace \
		--all-targets --locked)
	$(call step,fix format,cargo fmt --all)

reference: setup ## Generates docs/reference from the code; `make test` checks that it is current.
	$(call step,reference,STARLING_WRITE_REFERENCE=yes cargo test --workspace --locked --quiet \
		--test processes reference::)

bench: $(BINARY) ## Starts three nodes, and prints the first tables of docs/performance.md.
	$(call step,bench,mkdir -p target && deploy/bench.sh $(BINARY) target/latency.svg)

bench-help: setup ## How to measure a cluster.
	@$(STARLING) bench --help $(ARGS)

clean: ## Removes what was built here; RocksDB in ~/.cache/starling stays.
	cargo clean
