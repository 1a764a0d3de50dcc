//! Tracks the clocks of a partition's owners: which events to pull, and which are durable where.

mod catch_up;
mod clock_history;
mod clocks;
mod filling;
mod first_clocks;
mod incarnations;
mod lag;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::base::messages::Difference;
use crate::mutants::mutant;
use catch_up::Progress;
use clock_history::ClockHistory;
use common::time::Time;
use crdt::dots::{Archive, DotSet};
use crdt::{Clock, Dot, Row};
use incarnations::Incarnations;
use ring::NodeId;

pub(crate) use catch_up::{CatchUp, OwnersByRegion};
pub use catch_up::{mark_all_catching_up, mark_all_restored};
pub(crate) use clocks::Clocks;
pub(crate) use filling::Filling;
pub(crate) use first_clocks::FirstClocks;
pub use lag::Lag;

/// A vnode's view of the owners of its partition.
///
/// The `clock` argument of the methods is the vnode's own current clock.
#[derive(Debug)]
pub struct Owners {
    /// The part of this vnode's own clock that survives power loss.
    durable: Clock,
    /// The value of `durable` after the running disk sync, if different.
    durable_soon: Option<Clock>,
    /// Recent snapshots of this vnode's clock, for measuring lag.
    history: ClockHistory,
    peers: BTreeMap<NodeId, PeerView>,
    /// This vnode has been told who the other owners are.
    are_known: bool,
    catch_up: CatchUp,
}

/// The state of another owner's vnode, as last reported.
#[derive(Debug, Clone, Default)]
pub struct PeerView {
    /// The incarnation that reported its clock last.
    pub(crate) incarnation: u64,
    clock: Clock,
    /// The part of `clock` that survives power loss.
    durable: Clock,
    /// The events to pull from the peer.
    missing: DotSet,
    /// Whether the last pull brought only a part of `missing`.
    has_more: bool,
    /// When this vnode noticed the events in `missing`.
    missing_since: Time,
    /// Whether the peer was fully synced at its last report.
    pub(crate) is_fully_synced: bool,
    /// Whether the peer counted for reads at its last report. `None` before the first report.
    has_counted: Option<bool>,
    /// Whether the peer replied to the last comparison that its vnode is not in use.
    pub(crate) lacks_vnode: bool,
    /// Whether the peer is in another region.
    pub(crate) is_distant: bool,
    /// Whether the peer is a new owner that has never been fully synced, and so is expected to lag.
    is_new: bool,
    /// Whether a fingerprint has shown that `clock` is out of date.
    pub(crate) has_news: bool,
    /// The incarnations under which the peer has compared clocks with this vnode.
    incarnations: Incarnations,
    /// The peer's latest incarnation at the time of the last request to compare clocks.
    asked: Option<u64>,
}

impl PeerView {
    /// The events that the peer last reported as durable.
    pub(crate) fn durable(&self) -> &Clock {
        &self.durable
    }

    /// The incarnation under which the peer has last compared clocks with this vnode.
    pub(crate) fn latest_incarnation(&self) -> Option<u64> {
        self.incarnations.latest()
    }

    /// The peer's last reported clock.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Returns true if the last pull from the peer left more events to fetch.
    pub(crate) fn has_backlog(&self) -> bool {
        self.has_more && !self.missing.is_empty()
    }

    /// Returns how many events are left to pull from the peer, at most.
    pub(crate) fn events_to_pull(&self) -> u64 {
        self.missing.len()
    }

    /// Returns true if the peer counted for reads at its last report.
    pub(crate) fn counts_for_reads(&self) -> bool {
        self.has_counted == Some(true)
    }

    /// Returns how many events of this clock the owner lacked at the last comparison.
    pub(crate) fn lacks_of(&self, clock: &Clock) -> u64 {
        clock.missing_from(&self.clock).len()
    }

    /// Returns since when the owner is known to have an event that this clock lacks.
    pub(crate) fn ahead_since(&self, clock: &Clock) -> Option<Time> {
        (!clock.dots().covers(&self.missing)).then_some(self.missing_since)
    }

    /// Returns true if the peer is known to hold exactly the events of `clock`, all durably.
    pub(crate) fn rests_at(&self, clock: &Clock) -> bool {
        let is_current = self.is_fully_synced && !self.has_news && self.missing.is_empty();
        is_current && self.durable == *clock && self.clock == *clock
    }

    /// Forgets the peer's durable clock and sync state after a restart, which may have changed its
    /// disk.
    pub(crate) fn forget_durable(&mut self) {
        self.durable = Clock::default();
        self.is_fully_synced = false;
    }

    /// Returns true if the peer has restarted since the request, and the reply may predate the
    /// restart. `answering` is the incarnation that the reply names, if any.
    fn is_outdated(&self, answering: Option<u64>) -> bool {
        let latest = self.incarnations.latest();
        self.asked.is_some() && self.asked != latest && answering != latest
    }
}

impl Owners {
    /// Returns the state after recovery: the whole clock is durable, and no peer is known yet.
    pub(crate) fn new(durable: Clock, catch_up: CatchUp) -> Self {
        Self {
            durable,
            durable_soon: None,
            history: ClockHistory::default(),
            peers: BTreeMap::new(),
            are_known: false,
            catch_up,
        }
    }

    /// Sets the other owners, and forgets former owners. Peers added after the first call count as
    /// new.
    pub(crate) fn set_peers(&mut self, peers: &BTreeSet<NodeId>) {
        let is_new = std::mem::replace(&mut self.are_known, true);
        self.peers.retain(|node, _| peers.contains(node));
        for &node in peers {
            self.peers.entry(node).or_insert_with(|| PeerView {
                is_new,
                ..PeerView::default()
            });
        }
        self.catch_up.end_if_done(self.peers.keys().copied());
    }

    /// Sets which nodes are in other regions.
    pub(crate) fn set_distant(&mut self, distant: &BTreeSet<NodeId>) {
        for (node, view) in &mut self.peers {
            view.is_distant = distant.contains(node);
        }
    }

    /// Returns true once [`Self::set_peers`] has been called.
    pub(crate) fn are_known(&self) -> bool {
        self.are_known
    }

    /// Returns the other owners with their last reported state.
    pub fn peers(&self) -> impl Iterator<Item = (NodeId, &PeerView)> {
        self.peers.iter().map(|(&node, view)| (node, view))
    }

    /// Returns the last reported state of `node`; `None` unless the node is another owner.
    pub fn peer(&self, node: NodeId) -> Option<&PeerView> {
        self.peers.get(&node)
    }

    pub(crate) fn peer_mut(&mut self, node: NodeId) -> Option<&mut PeerView> {
        self.peers.get_mut(&node)
    }

    pub(crate) fn catch_up(&self) -> &CatchUp {
        &self.catch_up
    }

    pub(crate) fn catch_up_mut(&mut self) -> &mut CatchUp {
        &mut self.catch_up
    }

    /// The part of this vnode's clock that survives power loss.
    pub fn durable(&self) -> &Clock {
        &self.durable
    }

    /// Shares `archive` among all clocks that have its events.
    pub(crate) fn share(&mut self, archive: &Arc<Archive>) {
        let peers = self.peers.values_mut();
        let clocks = peers.flat_map(|view| [&mut view.clock, &mut view.durable]);
        clocks
            .chain([&mut self.durable])
            .for_each(|clock| clock.share(archive));
    }

    /// Notes the start of a disk sync that will make `clock` durable.
    pub(crate) fn begin_sync(&mut self, clock: &Clock) {
        self.durable_soon = (self.durable != *clock).then(|| clock.clone());
    }

    /// Marks the clock passed to [`Self::begin_sync`] as durable.
    pub(crate) fn end_sync(&mut self) {
        if let Some(clock) = self.durable_soon.take() {
            self.durable = clock;
        }
    }

    /// Sets the part of this vnode's clock that survives power loss.
    pub(crate) fn set_durable(&mut self, clock: &Clock) {
        self.durable_soon = None;
        if self.durable != *clock {
            self.durable = clock.clone();
        }
    }

    /// Notes a request to compare clocks. Returns the peer's durable clock; `None` if the peer is
    /// not an owner.
    pub(crate) fn begin_comparison(&mut self, peer: NodeId) -> Option<&Clock> {
        let view = self.peers.get_mut(&peer)?;
        view.asked = view.incarnations.latest();
        Some(&view.durable)
    }

    /// Records the clock that a peer has reported. Returns false if the reply is outdated, or the
    /// peer is not an owner.
    pub(crate) fn handle_difference(
        &mut self,
        now: Time,
        peer: NodeId,
        difference: Difference,
        clock: &Clock,
    ) -> bool {
        let view = self.peers.get_mut(&peer);
        let incarnation = difference.incarnation;
        let Some(view) = view.filter(|view| !view.is_outdated(Some(incarnation))) else {
            return false;
        };
        if view.asked == view.incarnations.latest() {
            view.incarnations.correct(incarnation);
        }
        // Keep the old set and its time until all its events have arrived. Newer events are
        // probably in transit, and must not postpone the pull.
        view.missing = view.missing.difference(clock.dots());
        if view.missing.is_empty() || view.incarnation != incarnation {
            view.missing = difference.clock.missing_from(clock);
            view.missing_since = now;
            view.has_more = false;
        }
        view.incarnation = incarnation;
        view.has_news = false;
        view.lacks_vnode = false;
        view.clock = difference.clock;
        view.durable = difference.durable;
        view.is_fully_synced = difference.whole;
        view.is_new &= !difference.whole;
        view.has_counted = Some(!difference.is_catching_up);
        self.catch_up.handle_answer(peer);
        self.catch_up_with(peer, clock);
        true
    }

    /// Records that the clock of a peer equals that of this vnode. Returns the incarnation that
    /// said so; `None` if the answer is outdated.
    pub(crate) fn handle_equal(&mut self, peer: NodeId, clock: &Clock) -> Option<u64> {
        let view = self.peers.get_mut(&peer);
        let view = view.filter(|view| !view.is_outdated(None))?;
        view.missing = DotSet::default();
        view.clock = clock.clone();
        view.has_news = false;
        view.lacks_vnode = false;
        view.is_fully_synced = true;
        view.is_new = false;
        view.has_counted = Some(true);
        let incarnation = view.incarnation;
        self.record_progress(peer, Progress::Intact);
        Some(incarnation)
    }

    fn record_progress(&mut self, peer: NodeId, progress: Progress) {
        self.catch_up.record(peer, progress);
        self.catch_up.end_if_done(self.peers.keys().copied());
    }

    /// Stops waiting for an unreachable peer, unless the peer may have the last copy of a write.
    pub(crate) fn skip(&mut self, peer: NodeId) {
        match self.peer(peer).map(|view| view.is_distant) {
            Some(true) => self.record_progress(peer, Progress::SkippedDistant),
            Some(false) => self.record_progress(peer, Progress::SkippedNeighbour),
            None => {}
        }
    }

    /// Returns the owners with which this vnode has yet to catch up.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = NodeId> {
        let owners = self.peers.keys().copied();
        owners.filter(|&node| self.catch_up.awaits(node))
    }

    /// Advances the catch-up if `clock` now covers the peer's last reported clock.
    pub(crate) fn catch_up_with(&mut self, peer: NodeId, clock: &Clock) {
        let view = self
            .peers
            .get(&peer)
            .filter(|view| self.catch_up.is_under_way() && clock.covers(&view.clock));
        match view.and_then(|view| view.has_counted) {
            Some(true) => self.record_progress(peer, Progress::Intact),
            Some(false) => self.record_progress(peer, Progress::Merged),
            None => {}
        }
    }

    /// Returns the events to pull from `peer` now. Events must have been missing for `delay`, which
    /// gives writes in transit time to arrive. A vnode that is catching up does not wait.
    pub(crate) fn due_from(
        &mut self,
        peer: NodeId,
        now: Time,
        delay: Duration,
        clock: &Clock,
    ) -> Option<DotSet> {
        let view = self.peers.get_mut(&peer)?;
        if view.missing.is_empty() {
            return None;
        }
        view.missing = view.missing.difference(clock.dots());
        let is_due = self.catch_up.is_under_way() || now.since(view.missing_since) >= delay;
        (is_due && !view.missing.is_empty()).then(|| view.missing.clone())
    }

    /// Returns since when events of `peer` have been missing, after discounting any that have
    /// arrived by other paths.
    pub(crate) fn missing_since(&mut self, peer: NodeId, clock: &Clock) -> Option<Time> {
        self.catch_up_with(peer, clock);
        let view = self
            .peers
            .get_mut(&peer)
            .filter(|view| !view.missing.is_empty())?;
        view.missing = view.missing.difference(clock.dots());
        (!view.missing.is_empty()).then_some(view.missing_since)
    }

    /// Records that a pull was answered or has failed. With `has_more`, the remaining events are
    /// due at once. Otherwise the next comparison finds any that are still missing.
    pub(crate) fn handle_pulled(&mut self, peer: NodeId, has_more: bool, clock: &Clock) {
        if let Some(view) = self.peers.get_mut(&peer) {
            view.has_more = has_more;
            view.missing = if has_more {
                view.missing.difference(clock.dots())
            } else {
                DotSet::default()
            };
        }
        self.catch_up_with(peer, clock);
    }

    /// Returns true if there are events to pull from any peer.
    pub(crate) fn have_missing_events(&self) -> bool {
        self.peers.values().any(|view| !view.missing.is_empty())
    }

    /// Returns true if all other owners were fully synced at their last reports.
    pub(crate) fn are_fully_synced(&self) -> bool {
        self.peers.values().all(|view| view.is_fully_synced)
    }

    /// Returns true if `clock` covers the last reported clock of every peer.
    pub(crate) fn are_covered_by(&self, clock: &Clock) -> bool {
        self.peers.values().all(|view| clock.covers(&view.clock))
    }

    /// Returns true if all owners except the `absent` hold `barrier` durably, and this vnode has
    /// all events that these owners had by then. False while such an owner is recovering lost data.
    pub(crate) fn have_passed(&self, barrier: &DotSet, clock: &Clock, absent: &[NodeId]) -> bool {
        let mut present = self.peers().filter(|(node, _)| !absent.contains(node));
        let has_passed = |view: &PeerView| {
            (view.is_fully_synced || view.has_counted == Some(true))
                && view.durable.dots().covers(barrier)
                && clock.covers(&view.clock)
        };
        self.are_known
            && !self.catch_up.has_lost_data()
            && self.durable.dots().covers(barrier)
            && present.all(|(_, view)| has_passed(view))
    }

    /// Returns the events that every owner is known to hold durably.
    pub(crate) fn durable_everywhere(&self) -> DotSet {
        let mut everywhere = self.durable.dots().clone();
        for view in self.peers.values() {
            mutant!(TrimIgnoresDistantOwners => if view.is_distant { continue });
            everywhere = everywhere.intersection(view.durable.dots());
        }
        everywhere
    }

    /// Returns the `logged` events that all owners except laggards hold durably; `None` if no owner
    /// is a laggard or new. A laggard lacks most of the logged events, and either `is_silent` or
    /// has overdue events. If the region would be left without a majority, a laggard still counts
    /// if it `may_be_awaited`, or if it answers and lacks only a few events.
    pub(crate) fn durable_without_laggards(
        &self,
        now: Time,
        (logged, trimmed): (&DotSet, &Clock),
        is_silent: impl Fn(NodeId) -> bool,
        may_be_awaited: impl Fn(NodeId) -> bool,
    ) -> Option<DotSet> {
        let is_left_behind = |(node, view): &(NodeId, &PeerView)| {
            logged.difference(view.clock.dots()).len() > logged.len() / 2
                && (is_silent(*node) || self.history.overdue_in(now, &view.clock) > 0)
        };
        let (mut left, mut awaited): (Vec<_>, Vec<_>) = self.peers().partition(is_left_behind);
        // An owner that an earlier cut has left behind may lack only a few of the remaining events.
        let is_intact = |view: &PeerView| {
            mutant!(CopyingOwnerCountsAsIntact => return true);
            view.clock.covers(trimmed)
        };
        let near = self.peers.values().filter(|view| !view.is_distant);
        let intact = (awaited.iter()).filter(|(_, view)| !view.is_distant && is_intact(view));
        // In a tie, this vnode completes the majority.
        if near.count() > 2 * intact.count() {
            // This node is probably the slow one. After a cut, the healthy owners would all have to
            // copy the vnode from here, and would serve no strong key or watch meanwhile.
            let lacks_few = |node, view: &PeerView| {
                mutant!(MajorityCopiesForFewEvents => return false);
                !is_silent(node) && logged.difference(view.clock.dots()).len() <= FEW_EVENTS
            };
            awaited.extend(left.extract_if(.., |(node, view)| {
                !view.is_distant && (may_be_awaited(*node) || lacks_few(*node, view))
            }));
        }
        let held = awaited
            .iter()
            .map(|(_, view)| &view.durable)
            .chain([&self.durable]);
        let held = held.fold(logged.clone(), |all, clock| all.intersection(clock.dots()));
        // An owner whose transfer is paused keeps up, and still pins entries of bounded counters.
        let is_filled = |view: &PeerView| !view.is_new;
        (!left.is_empty() || !self.peers.values().all(is_filled)).then_some(held)
    }

    /// Returns true if every owner is known to hold the event durably.
    pub(crate) fn is_durable_everywhere(&self, dot: Dot) -> bool {
        self.durable.contains(dot) && self.peers.values().all(|view| view.durable.contains(dot))
    }

    /// Returns true if the event is durable here and, unless this is the only owner, at a peer.
    pub(crate) fn has_second_copy(&self, dot: Dot) -> bool {
        let is_alone = self.are_known && self.peers.is_empty();
        self.durable.contains(dot) && (is_alone || !self.durable_holders(&[dot]).is_empty())
    }

    /// Returns true if this vnode has all events that a majority of its region had at some time
    /// after `dot` was written. The vnode then knows every write that a majority had before `dot`.
    pub(crate) fn is_settled(&self, dot: Dot, clock: &Clock) -> bool {
        let near = self.peers.values().filter(|view| !view.is_distant);
        let needed = near.clone().count().div_ceil(2);
        let knows = |view: &&PeerView| {
            view.is_fully_synced && view.clock.contains(dot) && clock.covers(&view.clock)
        };
        !self.catch_up.has_lost_data() && near.filter(knows).take(needed).count() == needed
    }

    /// Returns true if a majority of the region is known to have `dot`, which this vnode must have.
    pub(crate) fn is_at_majority(&self, dot: Dot) -> bool {
        let near = self.peers.values().filter(|view| !view.is_distant);
        2 * near.clone().filter(|view| view.clock.contains(dot)).count() >= near.count()
    }

    /// Returns true if every owner is known to hold all versions of `row` durably.
    pub(crate) fn hold_durably(&self, row: &Row) -> bool {
        let mut shown = row.versions().keys();
        shown.all(|&dot| self.is_durable_everywhere(dot))
    }

    /// Returns the other owners that are known to hold all of these events durably.
    pub(crate) fn durable_holders(&self, dots: &[Dot]) -> Vec<NodeId> {
        let holds = |view: &PeerView| dots.iter().all(|&dot| view.durable.contains(dot));
        let holders = self.peers.iter().filter(|(_, view)| holds(view));
        holders.map(|(&node, _)| node).collect()
    }

    /// Counts, for each peer, the `events` that are not known to be durable there.
    pub(crate) fn lacking(&self, events: DotSet) -> impl Iterator<Item = (NodeId, u64)> {
        let peers = self.peers.iter();
        peers.map(move |(&node, view)| (node, events.difference(view.durable.dots()).len()))
    }

    /// Takes a snapshot of this vnode's clock, for measuring the lag of peers later.
    pub(crate) fn record_clock(&mut self, now: Time, clock: &Clock) {
        let distant = self
            .peers
            .values()
            .filter(|view| view.is_distant && !view.is_new);
        self.history.record(now, clock);
        let lagging: Vec<&Clock> = distant.map(|view| &view.clock).collect();
        self.history.forget(now, &lagging);
    }

    /// Returns how far each other owner and this vnode are apart.
    pub(crate) fn lags(&self, now: Time, clock: &Clock) -> impl Iterator<Item = (NodeId, Lag)> {
        self.peers.iter().map(move |(&node, view)| {
            let overdue = self.history.overdue_in(now, &view.clock);
            let lag = Lag {
                missing_here: view.clock.missing_from(clock).len(),
                missing_there: clock.missing_from(&view.clock).len(),
                overdue_there: if view.is_new { 0 } else { overdue },
            };
            (node, lag)
        })
    }

    /// Returns for how long this vnode has had an event that the vnode of a peer lacks.
    pub(crate) fn lag_of(&self, now: Time, peer: NodeId) -> Duration {
        let view = self.peer(peer).filter(|view| !view.lacks_vnode);
        view.map_or(Duration::ZERO, |view| self.history.lag_of(now, &view.clock))
    }

    /// Returns for how long this vnode has had an event that most of these owners lack.
    pub(crate) fn lag_of_majority(&self, now: Time, owners: &[NodeId]) -> Duration {
        let views = owners.iter().filter_map(|owner| self.peers.get(owner));
        let lags = views.filter(|view| !view.is_new);
        let mut lags: Vec<_> = lags
            .map(|view| self.history.lag_of(now, &view.clock))
            .collect();
        lags.sort_unstable();
        lags.get(lags.len() / 2).copied().unwrap_or_default()
    }

    /// Records the incarnation under which a peer compares clocks. Returns true after a restart.
    pub(crate) fn observe_incarnation(&mut self, peer: NodeId, incarnation: u64) -> bool {
        if let Some(view) = self.peers.get_mut(&peer)
            && view.incarnations.observe(incarnation)
            && view.incarnation != incarnation
        {
            view.forget_durable();
            return true;
        }
        false
    }

    /// Copies the peers' known incarnations from a vnode that is replaced within the same process.
    /// Messages sent to the old vnode may still arrive.
    pub(crate) fn keep_incarnations_of(&mut self, before: &Self) {
        for (node, before) in &before.peers {
            if let Some(view) = self.peers.get_mut(node) {
                view.incarnations = before.incarnations.clone();
            }
        }
    }

    /// Returns true if the owner's latest known incarnation differs from `incarnation`.
    pub(crate) fn has_restarted(&self, owner: NodeId, incarnation: u64) -> bool {
        let known = self.peer(owner).and_then(|peer| peer.incarnations.latest());
        known.is_some_and(|known| known != incarnation)
    }

    /// Returns true if all `owners` are known to hold `events` durably.
    pub(crate) fn all_hold(&self, owners: &[NodeId], events: &Clock) -> bool {
        mutant!(LeftTooEarly => return true);
        let holds = |view: &PeerView| view.durable.covers(events);
        owners
            .iter()
            .all(|&owner| self.peer(owner).is_some_and(holds))
    }
}

/// How many events a vnode keeps beyond the cap of the logs, to spare a majority a full sync. They
/// take about 64 KiB.
const FEW_EVENTS: u64 = 256;

#[cfg(test)]
mod tests;
