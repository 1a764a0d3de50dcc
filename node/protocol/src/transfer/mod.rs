//! Transfer: fills a vnode that is empty or lags behind.

pub(super) mod catch_up;
pub(super) mod full_sync;
pub(super) mod missing_causes;
pub(super) mod pace;
pub(super) mod ring_change;
mod settle;
