//! Runs `node/tools/client_commands/src/import/fuzz/mod.rs` under libFuzzer.

#![no_main]

use client_commands::import::fuzz::{check, seeds};

libfuzzer_sys::fuzz_target!(init: starling_fuzz::write_seeds(seeds), |input| check(input));
