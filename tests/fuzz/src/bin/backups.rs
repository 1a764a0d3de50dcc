//! Runs `node/tools/backup/src/fuzz.rs` under libFuzzer.

#![no_main]

use backup::fuzz::{check, seeds};

libfuzzer_sys::fuzz_target!(init: starling_fuzz::write_seeds(seeds), |input| check(input));
