//! Layer 1: what all other layers build on.
//!
//! | module | job |
//! |---|---|
//! | [`keys`], [`marks`] | keys in the store; entries that index some rows |
//! | [`bucket_index`] | the tokens of each bucket that is a small part of its vnode |
//! | [`field_index`] | the entries of secondary indexes |
//! | [`storage`], [`disk_space`] | the store as an argument; what a nearly full disk still takes |
//! | [`event`], [`command`] | what changes a row; what a coordinator asks a vnode to write |
//! | [`cost`] | the work and memory that a request takes |
//! | [`log_entry`] | an event as the event log stores it |
//! | [`messages`] | messages between replicas |
//! | [`archives`] | the old part of a clock under a name |
//! | [`proposals`] | what the rows of strong keys hold: claims, proposals, queues of leases |

pub mod archives;
pub mod bucket_index;
pub(crate) mod certainty;
pub(crate) mod command;
pub mod cost;
pub mod disk_space;
pub mod event;
pub(crate) mod excerpts;
pub mod field_index;
pub(crate) mod fingerprint;
pub mod keys;
pub(crate) mod log_entry;
pub mod marks;
pub mod messages;
pub mod proposals;
pub mod storage;
pub mod windows;
