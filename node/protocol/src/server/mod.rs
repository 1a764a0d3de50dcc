//! Layer 6: one shard of a node as a whole. The [`Server`] connects the machines of the other
//! layers, so that the runtime, the simulator and the step cluster run the same node.
//!
//! ```text
//!   clients ──> access, quotas ──> ClientApi ──> pace and memory ──> Coordinator ──> Respond, Call
//!                                      │                                │  ^
//!   peers ────> admission ─────────────┼──────> Submit, Read <──────────┘  └── outputs ──> Reply
//!                  │                   v
//!                  └──────────────> Control ──> Update, Persist, Gossip, Run, Measure
//! ```
//!
//! A driver calls one `handle_*`, and then carries out every [`Effect`] that
//! [`Server::poll_effect`] returns, in order. Each request comes with a *ticket*, a number that no
//! other request to this process has, and with a value of the driver's that says where its answer
//! goes: a [`Client`], or a `P` for a peer.
//!
//! Only the first shard has a [`Control`], whose results reach the other shards as [`Update`]s.
//!
//! | file | what it decides |
//! |---|---|
//! | `clients` | what becomes of a client's request, and its response |
//! | `finds` | whether a find goes to the vnode managers |
//! | `knocks` | which clients share a knock at a peer |
//! | `accounts` | quotas; which requests are remembered for `top` and `access audit` |
//! | `intake`, `scheduler` | when background work and heavy writers go on; the memory of writes |
//! | `compaction_lag` | which owner sets the pace of a write |
//! | `read_memory` | when a read may begin |
//! | `peers` | whose requests are served, and who may be called |
//! | `key_comparisons`, `read_list` | what this node reads for a read of many keys |
//! | `vnode_managers` | what goes to the vnode managers, and where their outputs go |
//! | `commit_queue` | in which order the committer takes the inputs of the vnode managers |
//! | `verdicts` | whether this node lags, and sends clients elsewhere |
//! | `control_plane` | what follows from the effects of `Control` |
//! | `report`, `readiness`, `statistics` | what a node says of itself |

mod accounts;
mod clients;
mod commit_queue;
mod compaction_lag;
mod control_plane;
mod effect;
mod finds;
mod intake;
mod key_comparisons;
mod knocks;
mod messages;
mod peers;
mod read_list;
mod read_memory;
mod readiness;
mod report;
mod scheduler;
mod statistics;
#[cfg(test)]
mod tests;
mod verdicts;
mod vnode_managers;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::base::keys::DroppedBuckets;
use crate::coordinator::{self, ClientOperation, Coordinator, CoordinatorConfig};
use crate::node::batch::Input;
use crate::node::shards::Shard;
use crate::service::api::ClientApi;
use crate::service::cluster::Hello;
use crate::service::control::{Control, Update};
use crate::vnode::core::Limits;
use accounts::Accounts;
use clients::{PendingOperation, WaitingClient};
use common::gate::Gate;
use common::time::{Moment, Time};
use control_plane::ControlPlane;
use peers::Peers;
use read_memory::ReadMemory;
use ring::{NodeId, Ring};

pub use accounts::{Judgement, SharedAccounts};
pub use clients::{Client, ClientRequest, Handled, RequestKind, RowCache, Task};
pub use commit_queue::CommitQueue;
pub use control_plane::{FinishedJob, Job, SizeJob};
pub use effect::{Calls, Effect, Notice, Queued};
pub use messages::{Caller, NodeReply, NodeRequest};
pub use peers::PeerCall;
pub use read_list::ReadList;
pub use read_memory::SMALL_RESPONSE;
pub use readiness::{Health, Readiness};
pub use report::{Inquiry, Link, Measurements};
pub use scheduler::MAX_COMPACTION_LAG;
pub use statistics::{Statistics, VnodeStatistics};
pub use vnode_managers::RowsWithClock;

/// Serves the clients and peers of one shard. The [module](self) describes how to drive it.
#[derive(Debug)]
pub struct Server<C, P> {
    here: Hello,
    /// The number of the node's shards.
    shards: u8,
    api: ClientApi,
    coordinator: Coordinator,
    accounts: Accounts,
    /// The clients' operations, by ticket: those at the coordinator, and those that wait.
    operations: FxHashMap<u64, PendingOperation<C>>,
    /// The finds that the vnode managers work on, by ticket.
    finds: FxHashMap<u64, finds::PendingFind<C>>,
    /// The clients that wait for the knock at each peer. Their connections limit their number.
    knocks: BTreeMap<NodeId, Vec<WaitingClient<C>>>,
    read_memory: ReadMemory<ClientOperation>,
    pages_for_peers: ReadMemory<Input>,
    /// The bytes of the writes among the operations, and their limit.
    write_memory: usize,
    write_budget: usize,
    scheduler: scheduler::Scheduler,
    /// The operations in the scheduler, with their times of arrival.
    scheduled: FxHashMap<u64, (ClientOperation, Time)>,
    compaction_lag: compaction_lag::CompactionLag,
    /// The peers' requests that the vnode managers work on, by ticket.
    requests: FxHashMap<u64, P>,
    /// Those of the requests that compare many keys.
    key_comparisons: FxHashMap<u64, key_comparisons::KeyComparison>,
    peers: Peers,
    verdicts: verdicts::Verdicts,
    /// The hash of the map and the access rules, unless those may have changed since.
    map_digest: Option<u64>,
    /// The ring that this node uses, and its number.
    ring: Option<(u64, Ring)>,
    /// The buckets that are dropped in the agreed state. The vnode managers learn of them later.
    dropped: DroppedBuckets,
    /// Every node with a role reads the compact form of changes.
    sends_compact: bool,
    /// When a read was served last, if the vnode managers have not heard of it.
    served: Option<Time>,
    /// The operations that began after their deadline.
    expired: u64,
    /// `None` in all shards but the first.
    control_plane: Option<Box<ControlPlane<C, P>>>,
    effects: VecDeque<Effect<C, P>>,
}

#[derive(Debug)]
pub struct ServerSetup {
    /// The identity of the process.
    pub here: Hello,
    /// The shard.
    pub shard: Shard,
    /// The control machine of the node, for the first shard.
    pub control: Option<Control>,
    pub coordinator: CoordinatorConfig,
    /// The limits of the node's vnodes.
    pub limits: Limits,
    /// The counters and quotas that all shards share.
    pub accounts: Arc<SharedAccounts>,
    /// The source of all randomness.
    pub seed: u64,
}

impl<C: Client, P> Server<C, P> {
    /// Creates a server, which refuses all requests until the agreed state arrives.
    pub fn new(now: Time, setup: ServerSetup) -> Self {
        let node = setup.here.node;
        let read_bytes = setup.coordinator.read_bytes;
        let control_plane = |control| Box::new(ControlPlane::new(now, control, setup.shard));
        Self {
            here: setup.here,
            shards: u8::try_from(setup.shard.count()).unwrap_or(u8::MAX),
            api: ClientApi::new(node).with_limits(setup.limits),
            coordinator: Coordinator::new(node, setup.coordinator),
            accounts: Accounts::new(setup.accounts, setup.seed),
            operations: FxHashMap::default(),
            finds: FxHashMap::default(),
            knocks: BTreeMap::new(),
            read_memory: ReadMemory::new(read_bytes),
            pages_for_peers: ReadMemory::new(read_bytes / 2),
            write_memory: 0,
            write_budget: intake::write_budget(setup.shard.count()),
            scheduler: scheduler::Scheduler::default(),
            scheduled: FxHashMap::default(),
            compaction_lag: compaction_lag::CompactionLag::default(),
            requests: FxHashMap::default(),
            key_comparisons: FxHashMap::default(),
            peers: Peers::default(),
            verdicts: verdicts::Verdicts::default(),
            map_digest: None,
            ring: None,
            dropped: DroppedBuckets::default(),
            sends_compact: false,
            served: None,
            expired: 0,
            control_plane: setup.control.map(control_plane),
            effects: VecDeque::new(),
        }
    }

    /// Returns the driver's next action.
    pub fn poll_effect(&mut self, now: Moment) -> Option<Effect<C, P>> {
        while self.effects.is_empty() {
            // Operations must not go on by a state that the control machine has replaced.
            if let Some(effect) = self.poll_control(now) {
                self.handle_control_effect(now, effect);
            } else if let Some(effect) = self.coordinator.poll_effect() {
                self.handle_coordinator_effect(now, effect);
            } else if let Some((ticket, read)) = self.read_memory.poll_read(now.time) {
                self.coordinate(now, ticket, read);
            } else if let Some((_, read)) = self.pages_for_peers.poll_read(now.time) {
                self.begin_read(now, read);
            } else if let Some((ticket, decision)) = self.scheduler.poll(now.time) {
                self.resume(now, ticket, decision);
            } else if !self.confirm_ring(now) {
                break;
            }
        }
        self.effects.pop_front()
    }

    /// Returns when to call [`Server::handle_timeout`].
    pub fn poll_timeout(&self, now: Time) -> Option<Time> {
        let timeouts = [
            self.coordinator.poll_timeout(),
            self.read_memory.poll_timeout(now),
            self.pages_for_peers.poll_timeout(now),
            self.scheduler.poll_timeout(),
            self.control_plane
                .as_ref()
                .and_then(|plane| plane.poll_timeout()),
        ];
        timeouts.into_iter().flatten().min()
    }

    /// Runs the timers that are due. An early call does no harm.
    pub fn handle_timeout(&mut self, now: Moment) {
        self.coordinator.handle_timeout(now);
        self.handle_control_timeout(now);
    }

    /// Applies what the control machine has decided. The first shard does that by itself.
    pub fn handle_update(&mut self, update: &Update) {
        update.apply(&mut self.coordinator, &mut self.api);
        self.map_digest = None;
        match update {
            Update::Admitted { peer, instance } => self.peers.admit(*peer, *instance),
            Update::Confirmed(peer, is_confirmed) => self.confirm(*peer, *is_confirmed),
            Update::Ring { number, ring, .. } => self.ring = Some((*number, Ring::clone(ring))),
            Update::Cluster(state) => {
                self.dropped = state.buckets.dropped();
                self.sends_compact = state.gate.format >= Gate::COMPACT;
            }
            Update::Members(_)
            | Update::Hello { .. }
            | Update::Health(..)
            | Update::BucketSizes(_)
            | Update::Obstacle(_)
            | Update::Serving(_)
            | Update::StartedUp
            | Update::Stop => {}
        }
    }

    /// Returns the ring that this node uses.
    pub fn ring(&self) -> Option<&Ring> {
        self.ring.as_ref().map(|(_, ring)| ring)
    }

    /// Returns the number of that ring, if every operation in flight was begun with it.
    pub fn current_ring(&self) -> Option<u64> {
        let (number, _) = self.ring.as_ref()?;
        self.coordinator.are_operations_current().then_some(*number)
    }

    /// Returns whether no client and no peer waits for an answer.
    pub fn is_idle(&self) -> bool {
        self.operations.is_empty()
            && self.requests.is_empty()
            && self
                .control_plane
                .as_ref()
                .is_none_or(|plane| plane.is_idle())
    }

    /// Returns the API, which knows the members and the buckets.
    pub fn api(&self) -> &ClientApi {
        &self.api
    }

    /// Returns the coordinator, for its counts.
    pub fn coordinator(&self) -> &Coordinator {
        &self.coordinator
    }

    fn handle_coordinator_effect(&mut self, now: Moment, effect: coordinator::Effect) {
        match effect {
            coordinator::Effect::Submit(input) => self.submit(now, input),
            coordinator::Effect::ReadList {
                ticket,
                reads,
                until,
            } => self.read_list(now.time, ticket, reads, until),
            coordinator::Effect::Call {
                calls,
                request,
                until,
            } => {
                let calls = calls.into_iter();
                let calls = calls.map(|(peer, call)| (peer, Caller::Coordinator(call)));
                self.call_replicas(now, calls, request, until);
            }
            coordinator::Effect::Repairs { ticket, owner } => {
                self.emit(Effect::Notice(Notice::Repair { ticket, owner }));
            }
            coordinator::Effect::Finished { ticket, result } => {
                self.finish(now.time, ticket, result);
            }
        }
    }

    fn emit(&mut self, effect: Effect<C, P>) {
        self.effects.push_back(effect);
    }
}
