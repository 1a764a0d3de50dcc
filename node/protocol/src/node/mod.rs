//! Layer 3: all vnodes of a node, and their exchanges with the other owners.
//!
//! | module | job |
//! |---|---|
//! | [`batch`], [`shards`] | inputs and outputs of the vnode manager; their division among cores |
//! | [`lifecycle`] | which vnodes the node has, which are quiet, and which are damaged |
//! | [`replication`] | the path of every write; calls to peers; the wall clock |
//! | [`repair`] | anti-entropy, scrub, hints, and the vnodes' part in a change of the ring |
//! | [`rights_queue`] | refused spends that wait for rights from other owners |
//! | [`strong`] | votes, takeovers, recovery and purge of strong keys |
//! | [`intents`] | conditional writes, which a majority chooses before they are applied |
//! | [`consents`] | which owner applies conditional writes, until `upgrade finish` |
//! | [`votes`] | the views and quorums that strong keys and intents share |
//! | [`watches`] | polls that wait or are confirmed; copying journals |
//! | [`vnode_manager`] | owns this layer's state and lends fields to each part |
//!
//! All writes wait for the current batch. So background work reads few rows at a time while clients
//! write, and its passes are bounded by entries and by stored bytes. A node that sends or receives
//! a vnode also scrubs less (`replication/pace.rs`).

pub mod batch;
pub(crate) mod consents;
pub(crate) mod intents;
pub mod lifecycle;
pub mod repair;
pub(crate) mod replication;
pub(crate) mod rights_queue;
pub mod shards;
pub mod strong;
pub mod vnode_manager;
pub(crate) mod votes;
pub mod watches;
