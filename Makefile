# A thin layer over cargo and deploy/setup.sh. `make help` lists what there is.
#
# Every step builds with --locked, says its name, and says its seconds. Only `make fix` and `make
# reference` write to tracked files.

SHELL := /bin/sh
.DEFAULT_GOAL := help
# One step after the other, but for those that `make test` runs side by side: there what computes
# has a lower priority than the tests of real processes, and takes only the time that they leave.
ifdef SIDE_BY_SIDE
ASIDE := nice -n 10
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

# How many fresh seeds `make sim` runs; `make test` runs fixed ones.
SEEDS ?= 10000

# The longest tests of all, which compute and wait for nobody.
FIXED_SEEDS := fixed_seeds_violate_no_invariant
MUTANTS := mutant

# How long `make chaos` goes on.
MINUTES ?= 10

# Where `make install` puts the command: for everybody with PREFIX=/usr/local.
PREFIX ?= $(HOME)/.local
DESTDIR ?=

# What `make install` and `make package` take; another one is not built here.
RELEASED := $(or $(CARGO_TARGET_DIR),target)/release/starling
BINARY ?= $(RELEASED)

STARLING := cargo run --release --locked --package starling-node --bin starling --

# $(call step,NAME,COMMAND): the recipe line that runs one step. The command holds no comma.
step = @printf '\n== %s\n' '$(1)'; began=$$(date +%s); { $(2); } \
	&& printf '== %s: %s s\n' '$(1)' "$$(($$(date +%s) - began))" \
	|| { printf '== %s: FAILED\n' '$(1)' >&2; exit 1; }

.PHONY: help demo install package test setup test-programs check format tidy lint lean doc items crates build units \
	simulated processes mutants sim chaos newest upgrade fix reference bench-help clean $(RELEASED)

help: ## Lists the targets.
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/  make \1\t\2/p' Makefile | expand -t 20

# Built as the tests build it, so that neither compiles again what the other has compiled.
# Without a terminal it ends with the verdict, so that a script can wait for that.
demo: setup ## Three nodes, real data, a node killed on the way, every answer checked; ARGS=...
	$(call step,build,cargo build --workspace --locked --bin starling)
	@$(if $(ARGS),,[ -t 0 ] && [ -t 1 ] || set -- --no-shell;) \
		"$${CARGO_TARGET_DIR:-target}/debug/starling" demo $(ARGS) "$$@"

install: $(BINARY) ## The command, its manual and completions, for this user; PREFIX=/usr/local.
	$(call step,install,deploy/install.sh $(BINARY) $(DESTDIR)$(PREFIX))
	@[ -n "$(DESTDIR)" ] || command -v starling || echo "Add $(PREFIX)/bin to your PATH."

package: $(BINARY) ## A tarball and a Debian package in target/packages; BINARY=... takes a built one.
	$(call step,package,deploy/package.sh $(BINARY) target/packages)

$(RELEASED): setup
	$(call step,release build,cargo build --release --locked --package starling-node)

# Tests of real processes mostly wait for them, and leave time for the rest.
test: setup test-programs format lint build tidy ## Everything that must pass, cheapest first; what CI runs.
	@printf '\n== the rest side by side; each step is shown when it has ended\n'
	@$(MAKE) --no-print-directory --jobs=5 --output-sync=target SIDE_BY_SIDE=yes \
		processes simulated lean doc mutants crates newest
	@printf '\n== all passed\n'

setup: ## Finds or installs libclang; builds RocksDB, once per user.
	$(call step,setup,deploy/setup.sh)

test-programs: ## Installs the outside programs that some tests need, if they are missing.
	$(call step,test programs,deploy/setup.sh tests)

check: format tidy lint lean doc ## Formatting, house rules, licences, lints, documentation.

format:
	$(call step,format,cargo fmt --all --check)

# Every step selects the workspace as a whole, so that cargo chooses the same features for the crates
# beneath each time, and compiles them once.
tidy: setup ## The numbered rules of CONTRIBUTING.md, and the licences of all dependencies.
	$(call step,tidy,cargo test --workspace --locked --quiet --test repository)

lint: setup
	$(call step,lint,cargo clippy --workspace --all-targets --locked -- -D warnings)

lean: setup
	$(call step,lint without rocksdb,$(ASIDE) cargo clippy --workspace --lib --bins --locked \
		--no-default-features -- -D warnings)

# After `items`, which writes to the same directory.
doc: items
	$(call step,doc,RUSTDOCFLAGS=-Dwarnings $(ASIDE) cargo doc --workspace --no-deps --locked \
		--document-private-items)

items: setup ## Shows that the client still has the public items of the first release.
	$(call step,public items,$(ASIDE) deploy/public_items.sh)

crates: setup ## Packages each crate and compiles it from its package alone.
	$(call step,crates,$(ASIDE) deploy/crates.sh)

build:
	$(call step,build of the tests,cargo test --workspace --locked --quiet --no-run)

units: processes simulated ## Every test: laws, model, simulation, real processes, examples.

# Most of these tests wait for processes, so more of them run at a time than there are cores.
processes: setup
	$(call step,tests,RUST_TEST_THREADS=5 cargo test --workspace --locked -- \
		--skip $(FIXED_SEEDS) --skip $(MUTANTS))

simulated: setup
	$(call step,simulation of fixed seeds,$(ASIDE) cargo test --workspace --locked \
		--test simulation $(FIXED_SEEDS))

mutants: setup ## Shows that the suite catches each of the deliberate bugs that are built in for it.
	$(call step,mutants,$(ASIDE) cargo test --workspace --locked --tests $(MUTANTS))

sim: ## The simulator alone, optimised, on SEEDS=n fresh seeds.
	$(call step,simulation,STARLING_SEEDS=$(SEEDS) cargo test --package starling-simulator --locked \
		--release --test simulation stable_ring -- --nocapture)

chaos: setup test-programs ## Five real nodes under cuts, kills, full disks, wrong clocks, for MINUTES=n.
	$(call step,chaos,STARLING_CHAOS_SECONDS=$$(($(MINUTES) * 60)) cargo test \
		--workspace --locked --test processes chaos:: -- --nocapture)

newest: setup ## Lints with the newest versions of all dependencies.
	$(call step,newest dependencies,$(ASIDE) deploy/newest.sh)

upgrade: setup ## A rolling upgrade from the first release and back, under load; builds that release.
	$(call step,upgrade,STARLING_PREDECESSOR=$$(deploy/predecessor.sh) && export STARLING_PREDECESSOR \
		&& cargo test --workspace --locked --test processes upgrade:: -- --ignored --nocapture)

fix: setup ## Applies what clippy and rustfmt can repair.
	$(call step,fix lints,cargo clippy --fix --allow-dirty --allow-staged --workspace \
		--all-targets --locked)
	$(call step,fix format,cargo fmt --all)

reference: setup ## Generates docs/reference from the code; `make test` checks that it is current.
	$(call step,reference,STARLING_WRITE_REFERENCE=yes cargo test --workspace --locked --quiet \
		--test processes reference::)

bench-help: setup ## How to measure a cluster.
	@$(STARLING) bench --help $(ARGS)

clean: ## Removes what was built here; RocksDB in ~/.cache/starling stays.
	cargo clean
