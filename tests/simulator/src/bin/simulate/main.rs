//! Runs the simulator for `make sim`, `make replay` and `make past-fixes`. Unlike the test
//! binaries, this one does not depend on the runtime, so it is rebuilt soon after an edit of the
//! protocol.
//!
//! ```text
//!   simulate seeds WORLD        STARLING_SEEDS=n new seeds
//!   simulate replay WORLD       the seed STARLING_SEED, with a log if it fails
//!   simulate past-fixes WORLD   the time that new seeds need to catch some deliberate bugs
//! ```
//!
//! `WORLD` is `large`, one of the small families, or `small` for all of those. With
//! `STARLING_MUTANT=name`, `seeds` and `replay` run with one of the bugs of `past-fixes`.

mod past_fixes;

use std::process::ExitCode;

use simulator::sim::{self, SOMETIMES, SeedRunner, World};

#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let done = match &arguments[..] {
        [command, world] if world == "small" => run(command, None),
        [command, world] => world.parse().and_then(|world| run(command, Some(world))),
        _ => Err(USAGE.to_owned()),
    };
    done.inspect_err(|error| eprintln!("simulate: {error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Without a `world`, each seed or bug chooses a small one.
fn run(command: &str, world: Option<World>) -> Result<(), String> {
    let bug = past_fixes::named()?;
    let runner = SeedRunner {
        run: |seed, verbose| {
            protocol::mutants::activate(bug);
            sim::run(world.unwrap_or(World::small(seed)).plan(seed), verbose)
        },
        new_seeds: "STARLING_SEEDS",
        replayed_seed: "STARLING_SEED",
        paths: if world == Some(World::Large) {
            SOMETIMES
        } else {
            &[]
        },
    };
    match command {
        "seeds" => runner.run_new(),
        "replay" => runner.replay(),
        "past-fixes" => past_fixes::measure(world),
        _ => return Err(USAGE.to_owned()),
    }
    Ok(())
}

const USAGE: &str = "usage: simulate seeds|replay|past-fixes WORLD";
