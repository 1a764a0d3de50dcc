//! Runs `tests/fuzz/src/checks/rows.rs` under libFuzzer.

#![no_main]

use starling_fuzz::checks::rows::{check, seeds};

libfuzzer_sys::fuzz_target!(init: starling_fuzz::write_seeds(seeds), |input| check(input));
