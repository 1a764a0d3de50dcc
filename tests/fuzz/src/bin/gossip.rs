//! Runs `tests/fuzz/src/checks/gossip.rs` under libFuzzer.

#![no_main]

use starling_fuzz::checks::gossip::{check, seeds};

libfuzzer_sys::fuzz_target!(init: starling_fuzz::write_seeds(seeds), |input| check(input));
