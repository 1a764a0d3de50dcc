//! Runs `tests/fuzz/src/checks/client_messages.rs` under libFuzzer.

#![no_main]

use starling_fuzz::checks::client_messages::{check, seeds};

libfuzzer_sys::fuzz_target!(init: starling_fuzz::write_seeds(seeds), |input| check(input));
