//! What the fuzz targets check. Each module has `check`, which panics on a finding, and `seeds`,
//! the inputs that the fuzzer starts with.
//!
//! The test binary `models` includes this folder, so CI lints it and runs the seeds.

/// Asserts that some seed has each variant of an enum. The `match` has no wildcard, so a new
/// variant does not compile until it is listed, and then fails until it has a seed.
macro_rules! assert_every_variant {
    ($seeds:expr, $($variant:pat_param)|+) => {
        for seed in $seeds.iter() {
            match seed {
                $($variant)|+ => {}
            }
        }
        $(assert!(
            $seeds.iter().any(|seed| matches!(seed, $variant)),
            "no seed is {}",
            stringify!($variant)
        );)+
    };
}

pub mod client_messages;
pub mod cluster_state;
pub mod disks;
pub mod gossip;
pub mod http;
pub mod peer_messages;
pub mod resp;
pub mod rows;
pub mod tokens;

#[cfg(test)]
mod tests;
