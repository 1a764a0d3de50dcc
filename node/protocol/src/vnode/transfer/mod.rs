//! A vnode's state during and after a full sync.

mod full_sync;
mod missing_causes;
mod progress;
mod settle;

pub(crate) use full_sync::{FullSync, with_more_context};
pub(crate) use missing_causes::MissingCauses;
pub(crate) use progress::{Progress, Unexplained};
pub(crate) use settle::SettlePass;
