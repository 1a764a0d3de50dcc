//! The parts that the answers to all reads, and to all writes, have in common.

use crate::context::Context;
use crate::error::Error;
use ring::NodeId;
use wire::{Outcome, State};

/// How a state was read, and the context that came with it.
#[derive(Debug, Clone)]
pub(crate) struct ReadInfo {
    pub(super) context: Context,
    pub(super) answered: u8,
    pub(super) node: NodeId,
    pub(super) ttl_ms: Option<u64>,
}

/// How a write of one or several keys was applied.
#[derive(Debug, Clone)]
pub(crate) struct WriteInfo {
    pub(crate) acks: u8,
    pub(crate) stand_ins: u8,
    pub(crate) owners: u8,
    pub(crate) is_repeated: bool,
    pub(crate) is_new: Option<bool>,
    pub(crate) node: NodeId,
    pub(crate) state: Option<State>,
    pub(crate) ttl_ms: Option<u64>,
}

impl ReadInfo {
    /// Returns the error for an answer of a different kind than was requested.
    pub(crate) fn unexpected(&self) -> Error {
        Error::unexpected(self.node, Outcome::NotApplied)
    }
}

/// Defines the accessors of a type with a field `info` of type [`ReadInfo`].
macro_rules! read_info {
    () => {
        /// The causal context of the read, to pass to a write that builds on this read.
        pub fn context(&self) -> &$crate::context::Context {
            &self.info.context
        }

        /// The time that the key has left, in a bucket with
        /// [`key_expiry`](crate::NewBucket::key_expiry). `None` if it does not expire, or if the
        /// read has found nothing.
        pub fn ttl(&self) -> Option<std::time::Duration> {
            self.info.ttl_ms.map(std::time::Duration::from_millis)
        }

        /// How many replicas the answer was joined from.
        pub fn answered(&self) -> u8 {
            self.info.answered
        }

        /// The node that answered.
        pub fn node(&self) -> ring::NodeId {
            self.info.node
        }
    };
}

/// Defines the accessors of a type with a field `info` of type [`WriteInfo`].
macro_rules! write_info {
    () => {
        /// How many replicas, owners and stand-ins, had the write when the node answered.
        pub fn acks(&self) -> u8 {
            self.info.acks
        }

        /// How many of these replicas are stand-ins, which keep the write for owners that are down.
        pub fn stand_ins(&self) -> u8 {
            self.info.stand_ins
        }

        /// How many owners the key has.
        pub fn owners(&self) -> u8 {
            self.info.owners
        }

        /// Whether the node already knew the operation, so that this was a retry that counted once.
        /// This includes the client's own retries. Use [`is_new`](Self::is_new) to find out whether
        /// an earlier call has applied the operation.
        pub fn is_repeated(&self) -> bool {
            self.info.is_repeated
        }

        /// Whether this call was the first with its [idempotency
        /// key](crate::Write::idempotency_key) or operation id to be applied. At most one of all
        /// calls with the same id gets `Some(true)`.
        ///
        /// `None` means that this is unknown: either an answer was lost and the client's own retry
        /// found the write applied, or a node other than the key's first owner answered. A program
        /// that acts once on each new operation then has to check its own data. Two calls can get
        /// `Some(true)` only if the first owner has lost its disk, or if the key's first owner has
        /// changed in between.
        pub fn is_new(&self) -> Option<bool> {
            self.info.is_new
        }

        /// The node that coordinated the write.
        pub fn node(&self) -> ring::NodeId {
            self.info.node
        }
    };
}

pub(super) use {read_info, write_info};
