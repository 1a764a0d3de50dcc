//! The rules that nodes and the tools around them must apply alike, so that `starling status` says
//! what clients experience, and a plan shows the harm for which a node would refuse it.
//!
//! The commands, the gateway and the Redis front depend on this crate and not on the protocol. So a
//! change of the protocol does not compile them again. Like the protocol, it does no I/O.
//!
//! | module | job |
//! |---|---|
//! | [`time`] | instants, which are arguments everywhere |
//! | [`quorum`] | the rule by which reads, writes, votes and `status` count owners |
//! | [`health`] | the verdict on a cluster, from the reports of its nodes |
//! | [`harm`] | what a command of an operator would cost |
//! | [`step_size`] | how many partitions move in one step of a change of the ring |
//! | [`gate`] | which formats a cluster has turned on |
//! | [`shell`] | how a word is quoted in a command that a message suggests |

#![deny(clippy::expect_used, clippy::wildcard_enum_match_arm)]

pub mod gate;
pub mod harm;
pub mod health;
#[doc(hidden)]
pub mod mutants;
pub mod quorum;
pub mod shell;
pub mod step_size;
pub mod time;
