//! Runs `tests/fuzz/src/checks/disks.rs` under libFuzzer.

#![no_main]

use starling_fuzz::checks::disks::{check, seeds};

libfuzzer_sys::fuzz_target!(init: starling_fuzz::write_seeds(seeds), |input| check(input));
