//! Runs `node/tools/client_commands/src/import/fuzz/documents.rs` under libFuzzer.

#![no_main]

use client_commands::import::fuzz::documents::{check, seeds};

libfuzzer_sys::fuzz_target!(init: starling_fuzz::write_seeds(seeds), |input| check(input));
