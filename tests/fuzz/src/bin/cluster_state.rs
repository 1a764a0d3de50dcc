//! Runs `tests/fuzz/src/checks/cluster_state.rs` under libFuzzer.

#![no_main]

use starling_fuzz::checks::cluster_state::{check, seeds};

libfuzzer_sys::fuzz_target!(init: starling_fuzz::write_seeds(seeds), |input| check(input));
