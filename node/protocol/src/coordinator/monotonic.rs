//! Confirms a monotonic read: the answer is sent only when `r` owners hold everything in the
//! answer. During a ring change, each live layout needs `r` such owners.
//!
//! The answer is the join of several replicas, and no single replica may have the whole result.
//! Without confirmation, the next read could ask other owners and see an older state. So stale
//! owners pull the missing events and are read again, until `r` owners show no less than the answer
//! (the write-back of Attiya, Bar-Noy and Dolev, *Sharing Memory Robustly in Message-Passing
//! Systems*, J. ACM 42, 1995).
//!
//! ```text
//!   this node lacks something      it pulls from a peer that answered ──> read here again
//!   then the owners that lack it   Again(events) ──> pull from here ──> Acked ──> read it again
//! ```
//!
//! An owner holds the answer if its clock has every event that any of the joined clocks has, and
//! its rows show no such event that the answer does not show. The owner replies only at the
//! durability that the read requests. Clocks cover the whole partition, so concurrent writes to
//! other keys often cost the extra round trips too. An owner with a full disk pulls only the events
//! of the key, and names the others, which then no longer count.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::base::messages::{Again, PeerRequest, RowsRead};
use crate::coordinator::answer::add_unclocked;
use crate::coordinator::outbox::Outbox;
use crate::coordinator::{OperationError, ReadDone, ReadOperation};
use crate::mutants::mutant;
use crate::node::batch::{Held, Input};
use common::quorum::{LiveOwners, Quorum};
use common::time::{Moment, Time};
use crdt::Dot;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use ring::{LayoutId, NodeId};
use wire::Durability;

/// A monotonic read that is waiting for `r` owners to hold the answer.
#[derive(Debug)]
pub(crate) struct Confirmation {
    ticket: u64,
    here: NodeId,
    operation: ReadOperation,
    done: Option<ReadDone>,
    /// The events that the original replies may reflect.
    seen: DotSet,
    /// The versions that the answer shows.
    shown: BTreeSet<Dot>,
    /// The peers from which this node can pull missing events.
    sources: BTreeSet<NodeId>,
    /// The other reachable owners, in round-robin order.
    peers: VecDeque<NodeId>,
    /// The owners that hold the answer.
    holding: BTreeSet<NodeId>,
    owners: LiveOwners,
    /// The pulls in flight, by peer, and when each began.
    pulling: BTreeMap<NodeId, Time>,
    /// This node's replica refuses reads of the vnode.
    refuses: bool,
    /// When the next round begins.
    next_round_at: Time,
    pause: Duration,
    timed_out: bool,
}

/// The answer of a monotonic read, before confirmation.
#[derive(Debug)]
pub(crate) struct Unconfirmed {
    pub(crate) operation: ReadOperation,
    pub(crate) owners: LiveOwners,
    /// The reachable owners.
    pub(crate) reachable: Vec<NodeId>,
    pub(crate) replies: BTreeMap<NodeId, RowsRead>,
    /// The owners whose replicas refuse reads.
    pub(crate) refusing: BTreeSet<NodeId>,
    pub(crate) done: ReadDone,
}

impl Confirmation {
    /// Counts the owners that already hold the answer, and starts pulls if there are too few.
    pub(crate) fn new(now: Moment, ticket: u64, answer: Unconfirmed, out: &mut Outbox) -> Self {
        let Unconfirmed {
            operation,
            owners,
            reachable,
            replies,
            refusing,
            mut done,
        } = answer;
        // The owners that have counted hold the same versions, but they are the quorum of only one
        // layout. A count does not name the versions that the others would have to pull.
        done.unread.count.take_if(|_| owners.are_changing());
        let here = out.node();
        let mut clocks = DotSet::default();
        replies.values().for_each(|r| clocks.join(r.clock.dots()));
        let mut seen = clocks.clone();
        let shown = done.rows.values().flat_map(|row| row.versions().keys());
        add_unclocked(&mut seen, shown.clone().copied(), replies.values());
        let peers: VecDeque<NodeId> = reachable.into_iter().filter(|&n| n != here).collect();
        let mut sources: BTreeSet<NodeId> =
            replies.keys().copied().filter(|n| *n != here).collect();
        if !clocks.covers(&seen) {
            // Only an owner that has not replied can have the other events.
            sources.extend(&peers);
        }
        let mut confirmation = Self {
            ticket,
            here,
            operation,
            seen,
            shown: shown.copied().collect(),
            done: Some(done),
            sources,
            peers,
            holding: BTreeSet::new(),
            owners,
            pulling: BTreeMap::new(),
            refuses: refusing.contains(&here),
            next_round_at: now.time,
            pause: FIRST_PAUSE,
            timed_out: false,
        };
        for (&owner, rows) in &replies {
            if confirmation.is_held(now.wall_ms, rows) {
                confirmation.holding.insert(owner);
            }
        }
        if !confirmation.is_confirmed() {
            confirmation.begin_round(now.time, out);
        }
        confirmation
    }

    /// Returns whether an owner with these rows holds the answer.
    fn is_held(&self, wall_ms: u64, rows: &RowsRead) -> bool {
        // Expired versions are invisible to clients, and owners remove them at different times.
        let is_expired = |expires_ms: Option<u64>| expires_ms.is_some_and(|at| at <= wall_ms);
        let rows_shown = rows.rows.iter();
        let rows_shown = rows_shown
            .filter(|keyed| keyed.key.leaf() != Leaf::Cleared && keyed.key.lifetime().is_none());
        let excerpt = self.operation.selection.excerpt().zip(self.done.as_ref());
        let rows_shown = rows_shown.filter(|keyed| {
            !excerpt.is_some_and(|(excerpt, done)| done.unread.contains(excerpt, &keyed.key))
        });
        // An owner's page may extend beyond the end of the answer.
        let until = self.done.as_ref().and_then(|done| done.until.as_ref());
        let rows_shown =
            rows_shown.filter(|keyed| until.is_none_or(|until| keyed.key.as_bytes() <= &until[..]));
        let mut versions = rows_shown.flat_map(|keyed| keyed.row.versions());
        // A version in `seen` but not in `shown` was removed by the join, so an owner that still
        // has the version is stale. Versions outside `seen` are newer than the answer.
        rows.clock.dots().covers(&self.seen)
            && versions.all(|(&dot, version)| {
                is_expired(version.expires_ms)
                    || self.shown.contains(&dot)
                    || !self.seen.contains(dot)
            })
    }

    pub(super) fn handle_unrelated(&mut self, events: &DotSet) {
        self.seen = self.seen.difference(events);
    }

    /// Handles the end of a peer's pull. After a successful pull, reads the peer's rows again.
    pub(crate) fn handle_ack(&mut self, now: Time, owner: NodeId, acked: bool, out: &mut Outbox) {
        self.pulling.remove(&owner);
        if acked && !self.holding.contains(&owner) {
            self.read(now, owner, out);
        }
    }

    /// Handles the end of the local replica's pull.
    pub(crate) fn handle_held(&mut self, now: Time, held: Held, out: &mut Outbox) {
        if let Some(from) = held.from {
            self.pulling.remove(&from);
        }
        if held.is_held {
            self.read(now, self.here, out);
        } else if self.refuses && !held.has_answered {
            // A vnode that refuses reads cannot pull either, and the other owners depend on pulling
            // from here. Fail at once, so that the client can try another coordinator.
            self.timed_out = true;
        }
    }

    /// Handles the rows that an owner has after its pull.
    pub(crate) fn handle_rows(
        &mut self,
        now: Moment,
        from: NodeId,
        rows: Result<RowsRead, OperationError>,
        out: &mut Outbox,
    ) {
        let is_held = rows.is_ok_and(|rows| self.is_held(now.wall_ms, &rows));
        if is_held && self.holding.insert(from) && from == self.here && !self.is_confirmed() {
            // From now on the other owners can pull from this node.
            self.pulling.clear();
            self.begin_round(now.time, out);
        }
    }

    /// Handles the expiry of the timer from [`Confirmation::poll_timeout`].
    pub(crate) fn handle_timeout(&mut self, now: Time, out: &mut Outbox) {
        self.timed_out |= now >= self.operation.deadline;
        if now >= self.next_round_at {
            self.begin_round(now, out);
        }
    }

    /// Starts a round of pulls. This node pulls first. Once the local replica holds the answer, as
    /// many peers as the quorum still needs pull from here, taking turns between rounds. A pull may
    /// bring thousands of events, so a peer is skipped while an earlier pull may still be running.
    fn begin_round(&mut self, now: Time, out: &mut Outbox) {
        let may_end = |since: &Time| now.since(*since) < LONGEST_PULL;
        let idle = self.peers.iter().copied();
        let idle = idle.filter(|peer| !self.pulling.get(peer).is_some_and(may_end));
        let is_here = self.holding.contains(&self.here);
        let asked: Vec<NodeId> = if is_here {
            let needed = if self.owners.are_changing() || self.owners.spans_regions() {
                // Ask all peers, since the first few may share a layout or region.
                self.peers.len()
            } else {
                usize::from(self.operation.r.saturating_sub(self.holding()))
            };
            let counts = |peer| {
                self.owners
                    .counts_towards(peer, Quorum::Write(self.operation.r))
            };
            let lacking = idle.filter(|peer| !self.holding.contains(peer) && counts(*peer));
            lacking.take(needed).collect()
        } else {
            idle.filter(|peer| self.sources.contains(peer))
                .take(1)
                .collect()
        };
        for &peer in &asked {
            self.pulling.insert(peer, now);
            self.peers.retain(|&other| other != peer);
            self.peers.push_back(peer);
        }
        let vnode = self.operation.vnode;
        let dots = self.seen.clone();
        let need = self.operation.need();
        if is_here {
            let again = Again {
                vnode,
                durability: Durability::Memory,
                dots,
                need,
            };
            let request = PeerRequest::Again(again);
            out.call(self.ticket, &asked, request, self.operation.deadline);
        } else if let Some(&from) = asked.first() {
            out.submit(Input::Hold {
                ticket: self.ticket,
                vnode,
                dots,
                need,
                from: Some(from),
            });
        }
        self.next_round_at = now.after(self.pause);
        self.pause = self.pause.saturating_mul(2).min(LONGEST_PAUSE);
    }

    fn read(&self, now: Time, owner: NodeId, out: &mut Outbox) {
        // Versions are enough to check an owner, so request no values.
        let read = self.operation.request(Some(0));
        out.read(now, self.ticket, owner, read, self.operation.deadline);
    }

    /// Returns the result, or `None` while the operation is still running.
    pub(crate) fn poll_result(&mut self) -> Option<Result<ReadDone, OperationError>> {
        if self.is_confirmed() {
            return self.done.take().map(Ok);
        }
        self.timed_out.then_some(Err(OperationError::Unconfirmed {
            holding: self.holding(),
            required: self.operation.r,
        }))
    }

    /// Returns when to call [`Confirmation::handle_timeout`].
    pub(crate) fn poll_timeout(&self) -> Time {
        self.next_round_at.min(self.operation.deadline)
    }

    fn is_confirmed(&self) -> bool {
        self.holding() >= self.operation.r
    }

    fn holding(&self) -> u8 {
        let holds = |node| self.holding.contains(&node);
        let r = self.operation.r;
        mutant!(ConfirmedInOneLayout => return self.owners.count(Quorum::Read(r), holds));
        self.owners.count(Quorum::Write(r), holds)
    }

    /// Stops waiting for the owners of layouts older than `layout`.
    pub(crate) fn forget_before(&mut self, layout: LayoutId) {
        self.owners.forget_before(layout);
    }
}

/// The initial pause between rounds, which are repeated because messages may be lost. Doubles with
/// each round.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// Leaves a read several rounds per second. With ten times the pause, a few lost messages would use
/// up its deadline.
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// A pull that has not ended after this time may be lost.
const LONGEST_PULL: Duration = Duration::from_secs(1);
