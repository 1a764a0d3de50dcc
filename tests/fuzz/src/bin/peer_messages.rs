//! Runs `tests/fuzz/src/checks/peer_messages.rs` under libFuzzer.

#![no_main]

use starling_fuzz::checks::peer_messages::{check, seeds};

libfuzzer_sys::fuzz_target!(init: starling_fuzz::write_seeds(seeds), |input| check(input));
