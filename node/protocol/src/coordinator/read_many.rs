//! A read of many keys as one operation. This node reads all keys, and then checks them with one
//! message to each peer that the quorums need.
//!
//! ```text
//!   this node's rows ──> r - 1 peers of each vnode ── the same clock ────────> the answer
//!                                                  ├─ the same versions ─────> the answer
//!                                                  └─ anything else ─────────> no answer
//! ```
//!
//! A key is answered only if `r` owners show the same versions. A single read would then neither
//! repair nor check anything, and return the same state. The client reads the other keys alone.
//!
//! Replicas with equal clocks have equal rows, so a peer reads rows only of a vnode whose clock
//! differs. A monotonic read needs equal clocks: `r` owners must hold all events behind its answer,
//! also the removals, which leave no version.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use super::answer::answer;
use super::in_flight::InFlight;
use super::node_set::NodeSet;
use super::outbox::Outbox;
use super::read_repair::dots;
use super::{Coordinator, ReadDone, ReadOperation};
use crate::base::messages::{
    CompareKeys, GroupReply, KeyGroup, ReadRows, RowsRead, hash_of_clock, name_in,
};
use crate::mutants::mutant;
use common::quorum::LiveOwners;
use common::time::{Moment, Time};
use crdt::kinds::Leaf;
use ring::{NodeId, PreferenceList};

/// The reads of some keys of one bucket, which differ only in their vnodes and rows.
#[derive(Debug, Clone)]
pub struct ManyReads {
    /// Never empty.
    reads: Vec<ReadOperation>,
}

/// A read of many keys in flight.
#[derive(Debug)]
pub(crate) struct ReadMany {
    ticket: u64,
    many: ManyReads,
    /// The keys that this node reads, sorted by vnode. Empty once their rows have arrived.
    planned: Vec<Planned>,
    /// For each list of owners: the reachable peers among them, best first.
    peers: Vec<(PreferenceList, Vec<NodeId>)>,
    groups: Vec<Group>,
    /// `None` until the peers are asked.
    timer: Option<Timer>,
    has_ended: bool,
}

#[derive(Debug, Clone, Copy)]
struct Planned {
    /// The place of the key in the request.
    key: usize,
    /// An index into [`ReadMany::peers`].
    peers: usize,
}

/// Keys of one vnode that this node has read at one clock.
#[derive(Debug)]
struct Group {
    keys: Vec<ReadKey>,
    /// An index into [`ReadMany::peers`], and how many of these peers were asked.
    peers: usize,
    asked: usize,
    outstanding: NodeSet,
    /// How many more peers must answer.
    lacking: usize,
}

#[derive(Debug)]
struct ReadKey {
    /// The place of the key in the request.
    key: usize,
    own: RowsRead,
    /// The replies of the peers with another clock.
    others: BTreeMap<NodeId, RowsRead>,
    has_differed: bool,
}

#[derive(Debug, Clone, Copy)]
struct Timer {
    at: Time,
    /// Whether the next peers are then asked only if the budget of hedges allows.
    needs_budget: bool,
    ask_next_after: Duration,
}

impl ManyReads {
    /// Returns `None` if there are no reads.
    pub fn new(reads: Vec<ReadOperation>) -> Option<Self> {
        (!reads.is_empty()).then_some(Self { reads })
    }

    /// Returns the first read, which has the quorum and the deadline of all.
    pub(crate) fn first(&self) -> &ReadOperation {
        &self.reads[0]
    }

    pub(crate) fn count(&self) -> usize {
        self.reads.len()
    }

    /// Drops all reads but the first one and so many others.
    pub(crate) fn keep_others(&mut self, others: usize) {
        self.reads.truncate(others + 1);
    }
}

impl Coordinator {
    /// Handles the results of an [`Effect::ReadList`](super::Effect::ReadList).
    pub(crate) fn handle_own_rows(
        &mut self,
        now: Moment,
        ticket: u64,
        rows: Vec<Option<RowsRead>>,
    ) {
        let ask_next_after = self.config.ask_next_after;
        self.update(now, ticket, |operation, out| {
            if let InFlight::ReadMany(read) = operation {
                read.handle_own_rows(now.time, rows, ask_next_after, out);
            }
        });
    }

    pub(super) fn handle_compared(
        &mut self,
        now: Moment,
        ticket: u64,
        from: NodeId,
        replies: Vec<(usize, GroupReply)>,
    ) {
        self.update(now, ticket, |operation, out| {
            if let InFlight::ReadMany(read) = operation {
                read.handle_replies(now.time, from, replies, out);
            }
        });
    }

    /// Begins to read the keys whose quorum is reachable.
    pub(super) fn begin_many(&mut self, now: Time, ticket: u64, many: ManyReads) -> InFlight {
        let mut peers: Vec<(PreferenceList, Vec<NodeId>)> = Vec::new();
        let mut planned = Vec::with_capacity(many.count());
        for (key, read) in many.reads.iter().enumerate() {
            let Some(owners) = self.simple_owners(read) else {
                continue;
            };
            // Ranking costs more than the read of a key, and many vnodes have the same owners.
            let known = (peers.iter()).position(|(list, _)| list.as_slice() == owners.as_slice());
            let at = known.unwrap_or_else(|| {
                let others = owners.iter().filter(|&owner| owner != self.node);
                let rank = |node| self.outbox.rank(now, node);
                let ranked = self.peers.sort_owners(self.node, read.vnode, others, rank);
                peers.push((owners, ranked));
                peers.len() - 1
            });
            if peers[at].1.len() + 1 >= read.r.into() {
                planned.push(Planned { key, peers: at });
            }
        }
        planned.sort_by_key(|planned| many.reads[planned.key].vnode);
        let reads = planned.iter().map(|planned| ReadRows {
            whole_clock: true,
            ..many.reads[planned.key].request(None)
        });
        let out = &mut self.outbox;
        out.read_list(ticket, reads.collect(), many.first().deadline);
        out.pace.handle_started();
        InFlight::ReadMany(Box::new(ReadMany {
            ticket,
            many,
            planned,
            peers,
            groups: Vec::new(),
            timer: None,
            has_ended: false,
        }))
    }

    /// Returns the owners of a key, if this node is one of them and any `r` of them are a quorum.
    fn simple_owners(&self, read: &ReadOperation) -> Option<PreferenceList> {
        let owners = LiveOwners::in_scope(self.ring.as_ref()?, read.vnode, self.node, read.scope?)?;
        let needs_others =
            owners.spans_regions() || (read.monotonic.is_some() && owners.are_changing());
        (!needs_others && owners.read().contains(self.node)).then(|| *owners.read())
    }
}

impl ReadMany {
    fn handle_own_rows(
        &mut self,
        now: Time,
        rows: Vec<Option<RowsRead>>,
        ask_next_after: Duration,
        out: &mut Outbox,
    ) {
        let reads = &self.many.reads;
        for (Planned { key, peers }, own) in mem::take(&mut self.planned).into_iter().zip(rows) {
            let Some(own) = own.filter(|own| !own.catching_up) else {
                continue;
            };
            let belongs = |group: &&mut Group| {
                let first = &group.keys[0];
                reads[first.key].vnode == reads[key].vnode && first.own.clock == own.clock
            };
            let group = self.groups.last_mut().filter(belongs);
            let read = ReadKey {
                key,
                own,
                others: BTreeMap::new(),
                has_differed: false,
            };
            match group {
                Some(group) => group.keys.push(read),
                None => self.groups.push(Group {
                    keys: vec![read],
                    peers,
                    asked: 0,
                    outstanding: NodeSet::default(),
                    lacking: usize::from(reads[key].r.saturating_sub(1)),
                }),
            }
        }
        self.timer = Some(Timer {
            at: now.after(out.pace.hedge_delay()),
            needs_budget: true,
            ask_next_after,
        });
        self.ask_missing(now, out);
    }

    fn handle_replies(
        &mut self,
        now: Time,
        from: NodeId,
        replies: Vec<(usize, GroupReply)>,
        out: &mut Outbox,
    ) {
        for (number, reply) in replies {
            if let Some(group) = self.groups.get_mut(number) {
                group.handle_reply(from, reply);
            }
        }
        self.ask_missing(now, out);
    }

    /// Handles a call that has failed, or that the peer has refused.
    pub(super) fn handle_failure(&mut self, now: Time, from: NodeId, out: &mut Outbox) {
        for group in &mut self.groups {
            group.outstanding.remove(from);
        }
        self.ask_missing(now, out);
    }

    /// Handles the expiry of the timer from [`ReadMany::poll_timeout`].
    pub(super) fn handle_timeout(&mut self, now: Time, out: &mut Outbox) {
        let next = self.next_peer();
        let is_due = now < self.many.first().deadline;
        let (Some(timer), true) = (&mut self.timer, is_due) else {
            self.has_ended = true;
            return;
        };
        let Some(next) = next else {
            // The keys that wait for a slow peer must not hold back the others for long.
            self.has_ended = !timer.needs_budget;
            (timer.at, timer.needs_budget) = (now.after(LAST_WAIT), false);
            return;
        };
        if mem::take(&mut timer.needs_budget) {
            let waiting = self.groups.iter().filter(|group| group.is_waiting());
            let slow = waiting.flat_map(|group| group.outstanding.iter());
            if !out.pace.may_hedge(now.since_start(), slow, next) {
                timer.at = now.after(out.pace.stall_timeout().min(timer.ask_next_after));
                return;
            }
            out.hedged += 1;
        }
        let ask_next_after = timer.ask_next_after;
        self.ask(now, |group| group.is_waiting().into(), out);
        let wait = self.next_peer().map_or(LAST_WAIT, |_| ask_next_after);
        if let Some(timer) = &mut self.timer {
            timer.at = now.after(wait);
        }
    }

    /// Returns when to call [`ReadMany::handle_timeout`].
    pub(super) fn poll_timeout(&self) -> Time {
        let deadline = self.many.first().deadline;
        self.timer.map_or(deadline, |timer| timer.at.min(deadline))
    }

    /// Returns the answer of each key, once no peer is awaited. `None` for a key without one.
    pub(super) fn poll_result(&mut self, here: NodeId) -> Option<Vec<Option<ReadDone>>> {
        if !self.has_ended && (self.timer.is_none() || self.groups.iter().any(Group::is_waiting)) {
            return None;
        }
        let mut answers = vec![None; self.many.count()];
        let groups = mem::take(&mut self.groups).into_iter();
        let keys = groups
            .filter(|group| group.lacking == 0)
            .flat_map(|group| group.keys);
        for mut read in keys.filter(|read| !read.has_differed) {
            let operation = &mut self.many.reads[read.key];
            let answered = operation.r;
            read.others.insert(here, read.own);
            answers[read.key] = Some(answer(operation, read.others, answered));
        }
        Some(answers)
    }

    /// Returns a peer that a waiting group has not asked yet.
    fn next_peer(&self) -> Option<NodeId> {
        let mut waiting = self.groups.iter().filter(|group| group.is_waiting());
        waiting.find_map(|group| self.peers[group.peers].1.get(group.asked).copied())
    }

    fn ask_missing(&mut self, now: Time, out: &mut Outbox) {
        let missing = |group: &Group| {
            group
                .lacking
                .saturating_sub(group.outstanding.iter().count())
        };
        self.ask(now, missing, out);
    }

    /// Asks so many further peers of each group, with one message to each peer.
    fn ask(&mut self, now: Time, count: impl Fn(&Group) -> usize, out: &mut Outbox) {
        let mut messages: BTreeMap<NodeId, Vec<KeyGroup>> = BTreeMap::new();
        for (number, group) in self.groups.iter_mut().enumerate() {
            let peers = self.peers[group.peers].1.iter().skip(group.asked);
            for &peer in peers.take(count(group)) {
                group.asked += 1;
                group.outstanding.insert(peer);
                let question = group.question(number, &self.many.reads);
                messages.entry(peer).or_default().push(question);
            }
        }
        let first = self.many.first();
        for (peer, groups) in messages {
            let request = CompareKeys {
                bucket: first.selection.bucket(),
                durable: first.monotonic,
                with_windows: first.with_windows,
                groups,
            };
            out.compare_keys(now, self.ticket, peer, request, first.deadline);
        }
    }
}

impl Group {
    fn is_waiting(&self) -> bool {
        self.lacking > 0 && !self.outstanding.is_empty()
    }

    fn question(&self, number: usize, reads: &[ReadOperation]) -> KeyGroup {
        let first = &self.keys[0];
        let (clock, read) = (&first.own.clock, &reads[first.key]);
        let follows_clock = self.keys.iter().all(|read| follows_from_clock(&read.own));
        let compared = self.keys.iter().filter(|_| read.monotonic.is_none());
        KeyGroup {
            number,
            vnode: read.vnode,
            clock: follows_clock.then(|| hash_of_clock(clock)),
            archive: name_in(clock.dots()),
            selections: compared
                .map(|read| reads[read.key].selection.clone())
                .collect(),
        }
    }

    fn handle_reply(&mut self, from: NodeId, reply: GroupReply) {
        // A duplicate reply must not count twice.
        if !self.outstanding.remove(from) || self.lacking == 0 {
            return;
        }
        match reply {
            GroupReply::CatchingUp => return,
            GroupReply::SameClock => {}
            GroupReply::Rows(rows) => {
                let mut rows = rows.into_iter();
                for read in &mut self.keys {
                    read.compare(from, rows.next().flatten());
                }
            }
        }
        self.lacking -= 1;
    }
}

impl ReadKey {
    fn compare(&mut self, from: NodeId, rows: Option<RowsRead>) {
        mutant!(ManyKeysUncompared => return);
        let archive = self.own.clock.dots().archive();
        let rows = rows.and_then(|mut rows| rows.expand(archive).then_some(rows));
        match rows.filter(|rows| !rows.catching_up && dots(rows).eq(dots(&self.own))) {
            Some(rows) => drop(self.others.insert(from, rows)),
            None => self.has_differed = true,
        }
    }
}

/// Returns whether every owner with the same clock shows these rows. A copied row can be ahead of
/// its clock, and an owner that knows of a duplicate corrects the rights that it shows.
fn follows_from_clock(read: &RowsRead) -> bool {
    dots(read).all(|(row, dot)| read.clock.contains(dot) && row.leaf() != Leaf::Rights)
}

/// How long a read waits once it has asked every peer. Much less would leave many keys to single
/// reads just when the cluster is busy.
const LAST_WAIT: Duration = Duration::from_millis(250);
