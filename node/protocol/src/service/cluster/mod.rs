//! The state that all nodes of a cluster agree on: its id and secret, its layout, its buckets,
//! its access rules, and the formats that it has turned on.
//!
//! [`ClusterState`] is a join-semilattice: nodes that have received the same updates, in any order
//! and any number of times, hold equal states with equal bytes. [`Exchange`] spreads it: it greets
//! every peer that it can reach, compares digests every five seconds, and sends the whole state
//! where they differ. It also notices two live processes with one node id.
//!
//! [`Gossip`](ring::gossip::Gossip) spreads the member records. The state carries a copy of them
//! for a node that knows no member yet.
//!
//! ```text
//!   init ──Init(plan)──> node A ──digest──> node B   (no state yet: "blank")
//!                           └─────state───> node B   joined, and persisted by its shell
//! ```
//!
//! Nodes take no state from a removed node. They keep what a later version has added to the record
//! of a member or a bucket, and send it on. They leave requests for such a bucket to nodes that
//! know the new properties.

mod admitted_peers;
mod ballots;
mod buckets;
mod exchange;
mod founders;
mod holders;
mod messages;
mod plan;
mod ring_follower;
mod ring_plan;
mod role_changes;
mod run_ids;
mod secret;
mod state;

#[cfg(test)]
mod tests;

pub use admitted_peers::Admitted;
pub use ballots::{
    Ballot, Decisions, DiskId, Electorate, Motion, Proposal, REMEMBERED_REQUESTS, Tally, Vote,
    Voter,
};
pub(crate) use buckets::request_hash;
pub use buckets::{
    BucketError, BucketProperties, BucketRecord, BucketStamp, Buckets, Creation, Defaults,
    MAX_BUCKETS,
};
pub use common::gate::Gate;
pub use common::harm::{Harm, Harms, Survey};
pub use common::step_size::StepSize;
pub use exchange::{Event, Exchange, ExchangeConfig, Transmit};
pub use founders::{Introduction, Obstacle, Shape, founders};
pub use holders::Holders;
pub(crate) use holders::uninformed_majorities;
pub use messages::{ClusterRefusal, ClusterReply, ClusterRequest, Hello, Offer};
pub use plan::{InitGate, InitMember, InitPlan, PlanError};
pub use ring_follower::{RingEffect, RingFollower, RingView};
pub use ring_plan::{AppliedPlan, RingPlan, TransferSettings};
pub use role_changes::{Asked, RingError, apply, ready_to_retire, retire, stage};
pub use run_ids::Alarm;
pub use secret::Secret;
pub use state::{Changed, ClusterState, MAX_STATE, StateError};
