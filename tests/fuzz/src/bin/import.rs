//! Runs `node/cli/src/import/fuzz.rs` under libFuzzer.

#![no_main]

use starling_cli::import::fuzz::{check, seeds};

libfuzzer_sys::fuzz_target!(init: starling_fuzz::write_seeds(seeds), |input| check(input));
