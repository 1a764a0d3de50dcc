//! Runs `tests/fuzz/src/checks/resp.rs` under libFuzzer.

#![no_main]

use starling_fuzz::checks::resp::{check, seeds};

libfuzzer_sys::fuzz_target!(init: starling_fuzz::write_seeds(seeds), |input| check(input));
