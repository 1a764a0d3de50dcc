//! Cluster membership and data placement: which nodes are there, and which of them own a key.
//!
//! A key hashes to a [`Token`] on a 64-bit ring. The ring is divided into equal partitions
//! ([`QBits`], [`PartitionId`]), and a [`Layout`] lists the owners of each partition. A [`Ring`]
//! combines these: it returns the owners of a key, with which every request starts.
//!
//! The [`MemberMap`] holds what the nodes publish about themselves. Nodes spread it by [`gossip`],
//! notice failed nodes with the [`detector`], and measure with [`latency`] which peers answer
//! slowly.
//!
//! Everything here is a value or a pure function of its arguments: there is no I/O, no clock, no
//! hidden randomness, and maps are ordered. Nodes with equal inputs compute equal tables, byte for
//! byte, without asking each other.

#![deny(missing_docs)]
#![deny(clippy::expect_used, clippy::wildcard_enum_match_arm)]

mod canonical;
pub mod change;
mod claim;
mod count;
pub mod detector;
pub mod gossip;
mod hex;
mod id;
pub mod latency;
mod layout;
mod membership;
pub mod mutants;
mod partition;
mod preference;
mod region;
mod ring;
mod role;
mod token;
mod zone;

pub use change::RingState;
pub use claim::ClaimError;
pub use count::{InvalidReplicaCount, ReplicaCount};
pub use id::{BucketId, ClusterId, FormingId, NodeId, ParseIdError};
pub use layout::{Layout, LayoutError, LayoutId, MalformedLayout};
pub use membership::{
    Address, DEFAULT_PORT, Incarnation, InvalidAddress, InvalidMember, InvalidMemberName, Load,
    MAX_MEMBERS, Member, MemberMap, MemberMapError, MemberName, MemberState, with_default_port,
};
pub use partition::{InvalidQBits, PartitionId, QBits, VnodeId};
pub use preference::PreferenceList;
pub use region::{InvalidRegion, MAX_REGIONS, Region};
pub use ring::Ring;
pub use role::{NodeRole, NodeState, RoleStamp, Roles};
pub use token::Token;
pub use zone::{InvalidZone, Zone};
