//! The state of the event loop: the machines that it drives, and what is in progress.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::next_layout::NextLayout;
use super::persistence::Persistence;
use super::surveys::PendingSurvey;
use crate::clock::Clock;
use crate::cluster_file::StateWriter;
use crate::config::Config;
use crate::http::{Health, Metrics};
use crate::net::Seeds;
use crate::shard::{RequestHandler, Secondaries};
use protocol::api::ServingState;
use protocol::cluster::{BucketRecord, Exchange, Hello, Holders, RingFollower, StepSize};
use protocol::time::Time;
use ring::gossip::Gossip;
use transport::ReplyTo;

/// The event loop of a node: that of its first shard, which also drives what concerns the cluster.
pub(crate) struct EventLoop {
    pub(crate) config: Arc<Config>,
    pub(crate) clock: Clock,
    /// The identity of this process.
    pub(crate) here: Hello,
    pub(crate) handler: RequestHandler,
    pub(crate) others: Secondaries,
    pub(crate) state_writer: StateWriter,
    pub(crate) exchange: Exchange,
    pub(crate) ring: RingFollower,
    pub(crate) gossip: Gossip,
    pub(crate) seeds: Seeds,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) health: Arc<Health>,
    pub(crate) state: LoopState,
}

/// What is in progress, and what the loop has to remember between two turns.
#[derive(Debug, Default)]
pub(crate) struct LoopState {
    /// The new buckets that wait for a majority of the members.
    pub(super) buckets: BTreeMap<u64, PendingBucket>,
    /// What waits for the reports of peers.
    pub(super) surveys: BTreeMap<u64, PendingSurvey>,
    next_number: u64,
    pub(super) persistence: Persistence,
    /// The limit that the replica knows for receiving data, in bytes a second. 0 for none.
    pub(super) transfer_limit: u64,
    /// When to look whether a change of the ring can go on. `None` if there is none.
    pub(super) follow_at: Option<Time>,
    /// When to ask whether a retiring node can be removed. `None` while none may be ready.
    pub(super) retire_at: Option<Time>,
    /// The next layout, if this node makes it.
    pub(super) next_layout: Option<NextLayout>,
    pub(super) step_size: StepSize,
    /// When the members must be written to that file. `None` if they have not changed.
    pub(super) persist_by: Option<Time>,
    /// When the metrics of the members are updated next.
    pub(super) show_by: Time,
    /// When a node that hears no peer may announce itself again.
    pub(super) introduce_by: Time,
    /// The node stops when nobody waits for an answer any more.
    pub(super) draining: bool,
    /// An operator wants clients to use the other nodes.
    pub(super) is_out_of_service: bool,
    /// This node does not know by which layout to read.
    pub(super) awaits_layout: bool,
    /// What the shards were told last about whether this node accepts operations.
    pub(super) serving: Option<ServingState>,
}

/// A client that waits until enough members have its new bucket.
#[derive(Debug)]
pub(super) struct PendingBucket {
    pub(super) reply: ReplyTo,
    pub(super) since: Time,
    pub(super) record: BucketRecord,
    pub(super) holders: Holders,
    /// The number of the state that has the bucket.
    pub(super) state: u64,
}

impl LoopState {
    /// Returns a number that no other bucket or survey has.
    pub(super) fn next_number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    /// Returns whether no client waits for an answer of this loop.
    pub(super) fn is_idle(&self) -> bool {
        self.surveys.is_empty() && self.buckets.is_empty()
    }
}
