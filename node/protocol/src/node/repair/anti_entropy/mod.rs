//! Anti-entropy: the owners of a partition compare their clocks and pull the events that they lack.
//!
//! ```text
//!   every second, per peer:    Compare(fingerprints)  ->  Differences(clocks that differ)
//!   events missing for 200 ms: Pull(dots)             ->  Pulled(rows and their events)
//!   events trimmed there:      SyncRun(cursor)        ->  Run(pages of rows), ...
//! ```
//!
//! Replicas therefore converge without tracking which events were sent to which peer. Events that
//! every owner holds durably are trimmed from the event log (`vnode/trim.rs`).
//!
//! A comparison skips the vnodes that already agree with the peer (`lifecycle/quiet.rs`), except
//! for a rotating sample. The sample detects faults that the peer cannot report: its vnode is out
//! of use, or its calls do not reach this node.
//!
//! A backlog crosses the link between two regions once. The first reachable owner in a region acts
//! as the relay: it pulls the backlog, and the region's other owners pull from the relay. They pull
//! across the link only if the relay has fetched nothing for five seconds.
//!
//! At most one comparison per peer, one pull per vnode and a few pulls per node are in flight. A
//! failed call is not retried: the next comparison starts over.
//!
//! All owners still compare clocks across the link, because trimming needs all of them.

mod backlog;
mod pull_order;
mod receiver;
mod refill;
mod sender;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::base::cost::Cost;
use crate::base::messages::{Difference, Differences, Fingerprint, PeerRequest, Pulled};
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::node::batch::{Batch, Output, Pending};
use crate::node::lifecycle::Vnodes;
use crate::node::repair::ring_change::RingWork;
use crate::node::replication::{
    Call, Pace, Peers, Purpose, Replication, Rest, Stamps, Unanswered, VnodeManagerConfig,
};
use crate::vnode::core::Vnode;
use crate::vnode::owners::PeerView;
use crate::vnode::transfer::Progress;
use common::time::Time;
use crdt::Clock;
use pull_order::{Candidate, PullOrder};
use receiver::ReceivedRun;
use refill::RefillMeter;
use ring::{NodeId, VnodeId};
use sender::WantedRun;
use wire::Durability;

/// Anti-entropy state that persists between batches.
#[derive(Debug)]
pub(crate) struct Pulls {
    /// Some vnode may lack events that another owner has.
    may_pull: bool,
    order: PullOrder,
    /// Pages that wait to be stored.
    received: VecDeque<ReceivedRun>,
    /// The requests of peers whose pages are still being read.
    wanted: VecDeque<WantedRun>,
    /// Reading and storing take turns on a node that does both.
    is_senders_turn: bool,
    pub(crate) refill: RefillMeter,
    /// For the jitter of comparisons.
    random: fastrand::Rng,
}

impl Pulls {
    pub(crate) fn new(random: fastrand::Rng) -> Self {
        Self {
            may_pull: false,
            order: PullOrder::default(),
            received: VecDeque::new(),
            wanted: VecDeque::new(),
            is_senders_turn: false,
            refill: RefillMeter::default(),
            random,
        }
    }

    /// Returns true if some vnode may lack events that another owner has.
    pub(crate) fn may_be_due(&self) -> bool {
        self.may_pull
    }

    /// Returns true if a page is waiting to be read or stored.
    pub(crate) fn has_pages(&self) -> bool {
        !self.received.is_empty() || !self.wanted.is_empty()
    }

    /// Drops all pages after a failed batch, and adds the queued page requests to `pending`.
    pub(crate) fn give_up(&mut self, pending: &mut Vec<Pending>) {
        self.received.clear();
        for wanted in self.wanted.drain(..) {
            wanted.add_to(pending);
        }
    }
}

/// The parts of the vnode manager that compare clocks and pull.
pub(crate) struct AntiEntropy<'a> {
    pub(crate) pulls: &'a mut Pulls,
    pub(crate) pace: &'a mut Pace,
    pub(crate) ring_work: &'a mut RingWork,
    pub(crate) config: &'a VnodeManagerConfig,
    pub(crate) hlc: &'a mut Stamps,
    pub(crate) vnodes: &'a mut Vnodes,
    pub(crate) peers: &'a mut Peers,
    pub(crate) pending: &'a mut Vec<Pending>,
}

impl AntiEntropy<'_> {
    /// Starts a clock comparison with each peer whose timer has expired.
    pub(crate) fn compare(&mut self, batch: &mut Batch<'_>) {
        let now = batch.now.time;
        let due: Vec<NodeId> = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.next_compare <= now)
            .map(|(node, _)| node)
            .collect();
        if !due.is_empty() {
            self.vnodes.visit_awake(|vnode| vnode.record_clock(now));
        }
        for peer in due {
            let jitter = self.pulls.random.f64() / 2.0 + 0.75;
            let next = now.after(self.config.compare_every.mul_f64(jitter));
            let questions = self.vnodes.questions_to(peer);
            self.review(peer, batch);
            let Some(state) = self.peers.get_mut(&peer) else {
                continue;
            };
            state.next_compare = next;
            if state.compares_since.is_some() {
                continue;
            }
            state.rounds = state.rounds.wrapping_add(1);
            let ids = to_compare(self.vnodes, peer, state.rounds).into_iter();
            let fingerprints = ids.filter_map(|id| self.vnodes.get_mut(&id)?.fingerprint(peer));
            let fingerprints: Vec<Fingerprint> = fingerprints.chain(questions).collect();
            self.peers.ask_to_compare(peer, fingerprints, batch);
        }
        self.peers.compare_hurried(self.vnodes, batch);
    }

    /// Updates the verdict on whether `peer` lags, and tells the coordinator if the verdict
    /// changed.
    fn review(&mut self, peer: NodeId, batch: &mut Batch<'_>) {
        self.peers.review(peer, self.vnodes, batch.now.time);
        let lags = self.peers.lags(peer) == Some(true);
        if let Some(state) = self
            .peers
            .get_mut(&peer)
            .filter(|state| state.is_avoided != lags)
        {
            state.is_avoided = lags;
            let vnodes = if lags {
                self.vnodes.owned().collect()
            } else {
                state.behind.clone()
            };
            batch.outputs.push(Output::Behind { peer, vnodes });
        }
    }

    /// Reads or stores the next page of a full sync, if the pace allows that.
    pub(crate) fn move_page(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        if !self.pulls.has_pages() || !self.pace.allows_page(batch.now.time) {
            return Ok(());
        }
        let pulls = &mut *self.pulls;
        pulls.is_senders_turn =
            pulls.received.is_empty() || (!pulls.wanted.is_empty() && !pulls.is_senders_turn);
        match pulls.is_senders_turn {
            true => self.read_page(batch),
            false => self.store_page(batch),
        }
    }

    /// Notes that this batch reads or stores a page of a vnode.
    fn begin_page(&mut self, id: VnodeId, now: Time) {
        self.pace.handle_page(now, self.rest_for(id));
    }

    fn rest_for(&self, id: VnodeId) -> Rest {
        match self.vnodes.topology.lacks_copy(id) {
            true => Rest::Short,
            false => Rest::Usual,
        }
    }

    /// Starts the pulls and page requests that are due, up to the concurrency limits.
    pub(crate) fn pull(&mut self, batch: &mut Batch<'_>) {
        self.pace.begin_look();
        if !self.pulls.may_pull || !self.vnodes.has_room_for_pulls() {
            return;
        }
        let vnodes = self.vnodes.awake().filter(|vnode| vnode.may_pull());
        let vnodes = vnodes.filter(|vnode| self.vnodes.has_room_for(vnode, &self.config.limits));
        let vnodes = vnodes.map(|vnode| Candidate {
            id: vnode.id(),
            is_being_filled: self.vnodes.topology.is_receiving(vnode),
        });
        let mut vnodes: Vec<Candidate> = vnodes.collect();
        self.pulls.order.sort(&mut vnodes);
        self.pulls.may_pull = !vnodes.is_empty();
        self.pull_events(&vnodes, batch);
        self.ask_for_pages(vnodes, batch);
    }

    /// Starts pulls in the order of `vnodes`. Vnodes that a ring change is filling have an
    /// additional concurrency limit, which follows from the operator's rate limit.
    fn pull_events(&mut self, vnodes: &[Candidate], batch: &mut Batch<'_>) {
        let mut busy = self.peers.pulling();
        let under_way = vnodes
            .iter()
            .filter(|vnode| vnode.is_being_filled && busy.contains_key(&vnode.id));
        let most = self.pace.at_a_time(self.config);
        let mut may_fill = most.saturating_sub(under_way.count());
        for &vnode in vnodes {
            if busy.len() >= self.config.pulls {
                return;
            }
            if !busy.contains_key(&vnode.id)
                && (!vnode.is_being_filled || may_fill > 0)
                && let Some((peer, request)) = self.next_pull(vnode, &busy, batch.now.time)
            {
                self.peers
                    .call(peer, Purpose::Pull(vnode.id), request, batch);
                busy.insert(vnode.id, peer);
                self.pulls.order.handle_pull(vnode);
                if vnode.is_being_filled {
                    may_fill -= 1;
                }
            }
        }
    }

    /// Chooses the peer that `vnode` should pull from now, preferring the local region, and builds
    /// the request. `busy` maps each vnode with a pull in flight to its source.
    fn next_pull(
        &mut self,
        vnode: Candidate,
        busy: &BTreeMap<VnodeId, NodeId>,
        now: Time,
    ) -> Option<(NodeId, PeerRequest)> {
        if vnode.is_being_filled && !self.pace.allows_more(now) {
            return None;
        }
        let id = vnode.id;
        let relay = self.relay_of(vnode.id);
        let vnode = self.vnodes.get(&id)?;
        // Before the first page, each trimmed version in a pulled row would leave a gap.
        if vnode.awaits_first_page() {
            return None;
        }
        // The pages wait for the source's backlog, so that backlog must not wait for a relay.
        let source = vnode.full_sync().progress().map(Progress::source);
        let peers = vnode.peers().map(|(peer, view)| (peer, view.is_distant));
        let mut peers: Vec<(NodeId, bool)> = peers.collect();
        if !peers.is_empty() {
            // Each vnode starts with a different owner, which spreads the load over the owners.
            let first = usize::try_from(id.partition.0).unwrap_or(0) % peers.len();
            peers.rotate_left(first);
        }
        peers.sort_by_key(|&(_, is_distant)| is_distant);
        peers.into_iter().find_map(|(peer, is_distant)| {
            if self.gives_way((id, peer), busy, now) {
                return None;
            }
            let vnode = self.vnodes.get_mut(&id)?;
            // Leave cross-region pulls to the relay for as long as the relay makes progress.
            if let Some(relay) = relay.filter(|_| is_distant && source != Some(peer)) {
                let since = vnode
                    .missing_since(peer)?
                    .max(self.peers.last_pull_from_afar(relay));
                if now.since(since) < self.config.patience {
                    return None;
                }
            }
            let pull = vnode.due_pull(now, peer, self.config.pull_delay)?;
            Some((peer, PeerRequest::Pull(pull)))
        })
    }

    /// Returns true if the vnode lacks more of `peer`'s logged events than fit in one pull.
    fn has_backlog(&self, id: VnodeId, peer: NodeId) -> bool {
        let view = self
            .vnodes
            .get(&id)
            .and_then(|vnode| vnode.owners().peer(peer));
        view.is_some_and(PeerView::has_backlog)
    }

    /// Returns the owner in this region that pulls the vnode's events from other regions; `None` if
    /// that is this node, or if there is no other region.
    fn relay_of(&self, id: VnodeId) -> Option<NodeId> {
        mutant!(EveryOwnerPullsFromAfar => return None);
        let topology = &self.vnodes.topology;
        let here = self.vnodes.topology.node();
        if topology.distant().is_empty() {
            return None;
        }
        let is_able = |&owner: &NodeId| {
            owner == here || (!topology.is_distant(owner) && !self.peers.is_silent(owner))
        };
        let first = topology.all_owners(id).into_iter().find(is_able);
        first.filter(|&owner| owner != here)
    }

    /// Handles the reply to a comparison. Compared vnodes that the reply omits have equal clocks.
    pub(crate) fn handle_differences(
        &mut self,
        from: NodeId,
        differences: Differences,
        batch: &mut Batch<'_>,
    ) {
        self.pulls.may_pull = true;
        self.update_far_behind(from, &differences.differing, batch);
        self.report_full_disks(from, &differences, batch);
        let Some(peer) = self.peers.get_mut(&from) else {
            return;
        };
        if let Some(asked) = peer.compares_since.take() {
            self.hlc.observe_wall_clock(asked, from, &differences);
            peer.round_trip = batch.now.time.since(asked);
            peer.run_size.handle_round_trip(peer.round_trip);
        }
        if differences.pulls_from_afar {
            peer.pulled_from_afar = batch.now.time;
        }
        peer.outlook = differences.outlook.map(|outlook| (outlook, batch.now.time));
        peer.silent_since = None;
        peer.cut_since = None;
        let mut equal = std::mem::take(&mut peer.compared);
        // The reply does not apply to a vnode that has restarted since the request.
        equal.retain(|id, nonce| self.has_asked(*id, *nonce));
        for id in differences.unknown {
            let has_asked = equal.remove(&id).is_some();
            match self.vnodes.get_mut(&id) {
                Some(vnode) => vnode.handle_unknown(from),
                None if has_asked => self.vnodes.handle_unused(id, from),
                None => {}
            }
        }
        for difference in differences.differing {
            if equal.remove(&difference.vnode).is_none() {
                continue;
            }
            match self.vnodes.get_mut(&difference.vnode) {
                Some(vnode) => vnode.handle_difference(batch.now.time, from, difference),
                None => {
                    let Difference { vnode, durable, .. } = difference;
                    self.vnodes.handle_durable(vnode, from, durable);
                }
            }
        }
        for id in equal.into_keys() {
            match self.vnodes.get_mut(&id) {
                Some(vnode) => vnode.handle_equal(from),
                None => self.vnodes.handle_durable(id, from, Clock::default()),
            }
        }
        self.ring_work.report(self.vnodes, batch);
        self.peers.compare_hurried(self.vnodes, batch);
    }

    /// Tells the coordinator if this node or `peer` has a full disk, or `peer` has space again.
    fn report_full_disks(&self, peer: NodeId, differences: &Differences, batch: &mut Batch<'_>) {
        let fitness = differences.outlook.as_ref().and_then(|it| it.fitness);
        let is_full = fitness.is_some_and(|fitness| fitness.full_for_ms.is_some());
        let mut report = |node, is_full| batch.outputs.push(Output::DiskSpace { node, is_full });
        if is_full || self.peers.is_full(peer) {
            report(peer, is_full);
        }
        if !self.vnodes.takes_growth() {
            report(self.vnodes.topology.node(), true);
        }
    }

    /// Returns true if the vnode, in use or in quarantine, still has the incarnation `nonce`.
    fn has_asked(&self, id: VnodeId, nonce: u64) -> bool {
        let vnode = self.vnodes.get(&id);
        vnode.is_some_and(|vnode| vnode.actor().nonce == nonce) || self.vnodes.has_asked(id, nonce)
    }

    /// Handles the answer to a pull: absorbs the rows, and begins a full sync if the peer has
    /// trimmed some of the wanted events.
    pub(crate) fn handle_pulled(
        &mut self,
        from: NodeId,
        call: &Call,
        pulled: &Pulled,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let Some(vnode) = self.vnodes.get(&pulled.vnode) else {
            return Ok(());
        };
        if vnode.actor().nonce != pulled.incarnation {
            return Ok(());
        }
        let bundle = &pulled.bundle;
        if vnode.is_bundle_outdated(from, bundle) || vnode.sends_too_early(from, bundle) {
            if let Purpose::Pull(id) = call.purpose {
                self.fail_pull(from, id);
            }
            return Ok(());
        }
        let id = pulled.vnode;
        self.note_received(id, pulled.bundle.size(), call, batch);
        if let (Purpose::Pull(_), Some(vnode)) = (&call.purpose, self.vnodes.get_mut(&id))
            && pulled.more
        {
            if !vnode.full_sync().is_under_way() && vnode.needs_sync(from, &pulled.trimmed) {
                // These rows are pulled again after the first page.
                vnode.handle_pulled(from, true);
                vnode.begin_sync(from);
                return Ok(());
            }
            self.pulls
                .refill
                .advance(batch.now.time, bundle.rows.len(), 0);
        }
        if matches!(call.purpose, Purpose::Pull(_)) && bundle.events.len() > Cost::MAX_CHEAP_WORK {
            self.pace.handle_pulled(batch.now.time, self.rest_for(id));
        }
        let absorbed =
            self.replication()
                .absorb_bundle(id, &pulled.bundle, Durability::Memory, batch)?;
        let vnode = self.vnodes.get_mut(&id).filter(|_| absorbed.is_ok());
        if let (Purpose::Pull(_), Some(vnode)) = (&call.purpose, vnode) {
            vnode.handle_pulled(from, pulled.more);
            if vnode.needs_sync(from, &pulled.trimmed) {
                vnode.begin_sync(from);
            }
        }
        self.report_phase_after(id, batch);
        Ok(())
    }

    /// Checks whether the ring change's phase is complete, once vnode `id` is filled.
    fn report_phase_after(&mut self, id: VnodeId, batch: &mut Batch<'_>) {
        if self.vnodes.get(&id).is_some_and(Vnode::is_filled) {
            self.ring_work.report(self.vnodes, batch);
        }
    }

    /// Accounts for `bytes` received from another owner. Data that fills a new vnode counts towards
    /// the rate limit, and goes to the write-ahead log at once so as to survive a process kill.
    fn note_received(&mut self, id: VnodeId, bytes: usize, call: &Call, batch: &mut Batch<'_>) {
        let is_distant = self.vnodes.topology.is_distant(call.peer);
        if bytes > 0 && is_distant {
            self.peers.pulled_from_afar = Some(batch.now.time);
        }
        let is_receiving = |vnode: &Vnode| self.vnodes.topology.is_receiving(vnode);
        if self.vnodes.get(&id).is_some_and(is_receiving) {
            self.pace.handle_received(batch.now.time, bytes);
            batch.barrier = batch.barrier.max(Durability::Wal);
        }
    }

    pub(crate) fn fail_pull(&mut self, peer: NodeId, id: VnodeId) {
        if let Some(vnode) = self.vnodes.get_mut(&id) {
            vnode.handle_pulled(peer, false);
        }
    }

    /// Handles a comparison that `peer` did not answer.
    ///
    /// Vnodes that are catching up stop waiting for an unreachable peer after `patience`. A peer
    /// that is merely slow gets `long_patience`, because a busy peer is especially likely to hold
    /// the only copy of some event.
    pub(crate) fn handle_no_comparison(&mut self, peer: NodeId, unanswered: Unanswered, now: Time) {
        let VnodeManagerConfig {
            patience,
            long_patience,
            ..
        } = *self.config;
        let Some(state) = self.peers.get_mut(&peer) else {
            return;
        };
        self.hlc.handle_silence(peer);
        state.compares_since = None;
        let silent_since = *state.silent_since.get_or_insert(now);
        let is_unreachable = match unanswered {
            Unanswered::Refused => {
                state.silent_since = Some(now);
                state.cut_since = None;
                false
            }
            Unanswered::Cut => now.since(*state.cut_since.get_or_insert(now)) >= patience,
            Unanswered::Late => {
                state.cut_since = None;
                now.since(silent_since) >= long_patience
            }
        };
        if is_unreachable {
            self.vnodes
                .visit_awake(|vnode| vnode.handle_unreachable(peer));
        }
    }

    /// Updates the set of vnodes in which `peer` is far behind, given the peer's reported clocks.
    /// The coordinator is told of a change, unless it already avoids the peer altogether.
    fn update_far_behind(&mut self, peer: NodeId, differing: &[Difference], batch: &mut Batch<'_>) {
        let is_far_behind = |difference: &&Difference| {
            self.vnodes.get(&difference.vnode).is_some_and(|vnode| {
                let whole = Difference::clone(difference).expanded(&**vnode.archives());
                whole.is_some_and(|view| {
                    vnode.clock().missing_from(&view.clock).len() >= self.config.far_behind
                })
            })
        };
        let far_behind = differing.iter().filter(is_far_behind);
        let mut vnodes: BTreeSet<VnodeId> = far_behind.map(|difference| difference.vnode).collect();
        if let Some(state) = self.peers.get_mut(&peer) {
            // Vnodes that were not in this comparison keep their status.
            let others = state.behind.iter();
            vnodes.extend(others.filter(|id| !state.compared.contains_key(*id)));
            if state.behind != vnodes {
                state.behind.clone_from(&vnodes);
                batch
                    .outputs
                    .extend((!state.is_avoided).then_some(Output::Behind { peer, vnodes }));
            }
        }
    }

    fn replication(&mut self) -> Replication<'_> {
        Replication {
            config: self.config,
            hlc: self.hlc,
            vnodes: self.vnodes,
            peers: self.peers,
        }
    }
}

/// Returns the vnodes whose clocks are compared with a peer in this round.
fn to_compare(vnodes: &Vnodes, peer: NodeId, round: u32) -> BTreeSet<VnodeId> {
    let differing = vnodes.awake().filter(|vnode| !vnode.agrees_with(peer));
    let has_turn = |id: &VnodeId| id.partition.0.wrapping_add(round) % TURNS == TURNS - 1;
    let in_turn = vnodes.keys().copied().filter(has_turn);
    differing.map(Vnode::id).chain(in_turn).collect()
}

/// A quiet vnode is in one of this many comparisons.
const TURNS: u32 = 64;
