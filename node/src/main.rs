//! The `starling` command. Its code is in [`starling_node::cli`].

#![deny(clippy::expect_used)]

use std::process::ExitCode;

use starling_node::cli;

/// Most allocations are small and short-lived, and the same thread frees them. For these jemalloc
/// was the cheapest measured.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    cli::run()
}
