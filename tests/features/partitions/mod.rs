//! Everything under one partition key.

mod batches;
mod expiry;
mod live;
mod pages;
mod ranges;
