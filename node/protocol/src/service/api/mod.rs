//! Turns the bytes of clients into operations for the coordinator, and results into bytes.
//!
//! ```text
//!   bytes ──ClientApi::accept──> Accepted::Operation{operation, format} ──> Coordinator ──> result
//!                                  |        ...::Reply                                        |
//!                                  v                                                          v
//!   bytes <──encode_response─── Response <────────────ClientApi::respond(format, result)──────┘
//! ```
//!
//! Everything that a client sends is checked here and nowhere else: first that the
//! [access rules](crate::service::access) allow it, then that the bucket exists and has the right
//! kind, the sizes, r and w, the timeout, and that a context token belongs to this cluster and this
//! key. A refusal says what failed, what still holds and what to do. Nothing here reads a clock or
//! a socket.

mod accepted;
mod access;
mod backup;
mod buckets;
mod client_api;
mod contents;
mod cursor;
mod dispatch;
mod edits;
mod entries;
mod excerpt;
mod expiry;
pub(crate) mod failure;
mod fields;
mod find;
mod find_range;
mod inspect;
mod keys;
mod kinds;
mod load;
mod location;
mod read;
mod read_many;
mod request_summary;
mod response;
mod restore;
mod sample;
mod scan;
mod selection;
mod session;
mod slices;
mod status;
mod strong;
#[cfg(test)]
pub(crate) mod tests;
mod token;
mod watch;
mod watch_cursor;
mod watch_events;
mod write;

pub use accepted::{Accepted, AcceptedFind, NodeTask, ResponseFormat};
pub(crate) use client_api::describe_bucket;
pub use client_api::{ClientApi, ServingState};
pub use failure::over_quota;
pub use request_summary::{RequestSummary, Shortened, describe_change};
pub use response::encode_response;
pub use status::{NodeReport, PeerStatus, StatusInput};
pub use token::{BadToken, SealedDots, Subject as Scope, TokenKey};
pub use wire::MAX_TTL_MS;
