//! Requests to store something other than new deltas.

use serde::{Deserialize, Serialize};

use crate::messages::{Bundle, Replicate, encoded};
use crdt::dots::DotSet;
use ring::VnodeId;
use wire::Durability;

/// The events of a repeated operation. The sender has all of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Again {
    /// The vnode.
    pub vnode: VnodeId,
    /// How durable they must be before the acknowledgement.
    pub durability: Durability,
    /// Their dots.
    #[serde(with = "encoded")]
    pub dots: DotSet,
}

/// Rows with their events, for a vnode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absorb {
    /// The vnode.
    pub vnode: VnodeId,
    /// How durable they must be before the acknowledgement.
    pub durability: Durability,
    /// The rows and events.
    pub bundle: Bundle,
}

/// What a stand-in keeps for the owners of a vnode: the request that an owner would get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kept {
    /// New deltas.
    Changes(Replicate),
    /// The events of a repeated operation.
    Again(Again),
}
