//! Layer 1: the types and formats that all other layers build on.
//!
//! | module | job |
//! |---|---|
//! | [`keys`], [`marks`] | keys in the store; entries that index some rows |
//! | [`bucket_index`] | the tokens of each bucket that is a small part of its vnode |
//! | [`field_index`] | the entries of secondary indexes |
//! | [`storage`], [`disk_space`] | the store as an argument; write limits on a nearly full disk |
//! | [`event`], [`command`] | a change to a row; a coordinator's write request to a vnode |
//! | [`cost`], [`meter`] | the work and memory that a request takes; a limit on a rate |
//! | [`log_entry`] | the stored form of events |
//! | [`messages`] | messages between replicas |
//! | [`archives`] | the old part of a clock under a name |
//! | [`proposals`] | the rows of strong keys: claims, proposals and lease queues |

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
pub mod lifetimes;
pub mod log_entry;
pub mod marks;
pub mod messages;
pub(crate) mod meter;
pub mod proposals;
pub mod storage;
