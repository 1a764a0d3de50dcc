//! Checks of the repository's files. They need no crate of the product, so they run within seconds.

mod setup;
mod tidy;
mod tiers;
