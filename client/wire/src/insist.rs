//! The marker of a request that a node serves even if the node lags.
//!
//! ```text
//!   0xfd | the message
//! ```
//!
//! A lagging node sends clients to the other owners, which may all lag too. A client insists only
//! at a node that has answered with [`FailureCode::LAGGING`](crate::FailureCode::LAGGING), so
//! earlier releases never see the marker.

/// The byte before the message. No message begins with it.
pub const INSISTS: u8 = 0xfd;

/// Returns whether a request insists, and its message.
#[must_use]
pub fn take_insistence(frame: &[u8]) -> (bool, &[u8]) {
    let message = frame.strip_prefix(&[INSISTS]);
    (message.is_some(), message.unwrap_or(frame))
}
