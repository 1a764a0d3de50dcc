//! Updates the ledger: records the events that a batch creates, and what its outputs promise.

use std::collections::BTreeMap;

use super::ledger::{KeyChange, LedgerEntry};
use super::monotonic::DurableRead;
use super::queue::{Instant, SECOND};
use super::simulation::Simulation;
use super::summaries::EventSummary;
use crate::invariants::Observation;
use crdt::dots::DotSet;
use crdt::kinds::counter::Share;
use crdt::kinds::{Leaf, cleared};
use crdt::{Actor, Context, Dot, Row};
use protocol::event::{Effect, Event};
use protocol::keys::{RowKey, StrongRow, dot_of_event_key};
use protocol::log_entry::LoggedEvent;
use protocol::messages::{Change, Kept, PeerReply, PeerRequest, StrongCall, Vote, codec};
use protocol::repair::hints::kept_dot;
use protocol::storage::{Table, WriteBatch, decode_row};
use protocol::vnode::{FieldEdit, Sending, Vnode, Written};
use protocol::vnode_manager::Output;
use ring::{QBits, ReplicaCount, VnodeId};
use wire::Durability;

type LoggedEvents = BTreeMap<VnodeId, Vec<Event>>;
type ChangedRows = BTreeMap<VnodeId, Vec<RowKey>>;

impl Simulation {
    /// Records the changes of a batch. Returns the events that it logs and the rows that it
    /// changes. `actors` are those that the node's vnodes had before the batch.
    pub(crate) fn record_batch(
        &mut self,
        node: usize,
        actors: &[Actor],
        outputs: &[Output],
        changes: &WriteBatch,
    ) -> (LoggedEvents, ChangedRows) {
        self.record_plans(node);
        logged_events(changes).for_each(|event| self.record_chosen(&event));
        for output in outputs {
            match output {
                Output::Written {
                    ticket,
                    result: Ok(written),
                } => {
                    self.record_write(*ticket, written);
                }
                Output::Call {
                    request: PeerRequest::Strong(_, call),
                    ..
                } => self.record_proposal(call),
                Output::Call { request, .. } => {
                    let changes = request
                        .as_replicate()
                        .into_iter()
                        .flat_map(|as_replicate| &as_replicate.changes);
                    changes.for_each(|change| self.record_internal_event(change));
                }
                _ => {}
            }
        }
        self.record_cuts(node);
        self.record_freed(node);
        self.record_trimmed_ranges(node, changes);
        let mut events = LoggedEvents::new();
        let mut rows = ChangedRows::new();
        for (table, key, value) in changes.iter() {
            match (table, value) {
                (Table::Dotlog, Some(value)) => {
                    let logged = LoggedEvent::decode_all(key, value).expect(VALID);
                    let is_run = logged.len() > 1;
                    self.coverage.add("a run was logged", is_run.into());
                    for LoggedEvent { event, .. } in logged {
                        if let Some(vnode) = vnode_of(self.plan.bits, &event.row) {
                            self.record_lone_event(node, actors, vnode, &event, changes);
                            events.entry(vnode).or_default().push(event);
                        }
                    }
                }
                (Table::Dotlog, None) => {
                    let dot = dot_of_event_key(key).expect(VALID);
                    self.record_trimmed(node, dot);
                }
                (Table::Data, _) => {
                    let row = RowKey::decode(key).expect(VALID);
                    if let Some(vnode) = vnode_of(self.plan.bits, &row) {
                        rows.entry(vnode).or_default().push(row);
                    }
                }
                (Table::Hints, value) => self.record_hint(node, key, value.is_some()),
                (Table::Records | Table::Meta, _) => {}
            }
        }
        (events, rows)
    }

    /// Records a new event that the vnode sends to no peer, and that no client of the ledger
    /// requested.
    fn record_lone_event(
        &mut self,
        node: usize,
        actors: &[Actor],
        id: VnodeId,
        event: &Event,
        batch: &WriteBatch,
    ) {
        let process = self.nodes[node].process.as_ref();
        let vnode = process.and_then(|process| process.manager.vnode(id));
        let is_new = self.ledger.entry(event.dot).is_none();
        let is_lone = |vnode: &&Vnode| {
            // After a failed read, a vnode restarts under a new actor in the middle of a batch.
            (vnode.actor() == event.dot.actor || actors.contains(&event.dot.actor))
                && is_new
                && (event.operation.is_none() || vnode.peers().next().is_none())
        };
        let Some(vnode) = vnode.filter(is_lone) else {
            return;
        };
        let key = event.row.as_bytes();
        let mut rows = batch
            .iter()
            .filter(|row| row.0 == Table::Data && row.1 == key);
        let row = rows.find_map(|(_, _, stored)| decode_row(key, stored?).ok());
        let visible = row.iter().flat_map(|row| row.versions().keys().copied());
        let mut seen = vnode.clock().dots().clone();
        // A full sync adds a version to the clock only at its end, but removes an alias at once.
        let is_removed = |dot| row.as_ref().is_some_and(|row| row.context().contains(dot));
        self.outdated_aliases(&event.row)
            .into_iter()
            .filter(|&dot| vnode.sync_will_bring(dot) && is_removed(dot))
            .for_each(|dot| seen.insert(dot));
        let gone = seen.difference(&visible.collect());
        let gone = gone.difference(&self.removable_by_others(batch, event));
        let event = event.clone();
        let own = row.map(|row| row.only(event.dot)).unwrap_or_default();
        let mut delta = Row::delete(Context::of(gone));
        delta.join(&own);
        self.record_internal_event(&Change { event, delta });
    }

    /// Returns the versions in a row whose operation has another version there that is covered.
    fn outdated_aliases(&self, row: &RowKey) -> Vec<Dot> {
        let prefix = row.prefix();
        let written = || {
            let entries = self.ledger.entries_of(&prefix);
            entries.filter(|entry| entry.event.row == *row && entry.operation.is_some())
        };
        let is_outdated = |entry: &&LedgerEntry| {
            entry.covered_by.is_empty()
                && written()
                    .any(|other| other.operation == entry.operation && !other.covered_by.is_empty())
        };
        written()
            .filter(is_outdated)
            .map(|entry| entry.event.dot)
            .collect()
    }

    /// Returns the versions in the row of a lone event that another event of its batch may have
    /// removed. A pull in that batch may get the row between the two. Only writes outside the
    /// ledger matter, because the ledger does not know what they cover.
    fn removable_by_others(&self, batch: &WriteBatch, lone: &Event) -> DotSet {
        let logged: DotSet = logged_events(batch).map(|event| event.dot).collect();
        let prefix = lone.row.prefix();
        let outside: DotSet = (self.ledger.entries_of(&prefix))
            .filter(|entry| entry.operation.is_none() && entry.event.operation.is_some())
            .filter(|entry| entry.event.row == lone.row)
            .map(|entry| entry.event.dot)
            .collect();
        if outside.intersection(&logged).is_empty() {
            DotSet::default()
        } else {
            outside
        }
    }

    /// Records the claim or the proposal for which a node asks for votes.
    fn record_proposal(&mut self, call: &StrongCall) {
        if let StrongCall::Vote(Vote {
            delta: Some(delta), ..
        }) = call
        {
            delta
                .changes
                .iter()
                .for_each(|change| self.record_internal_event(change));
        }
    }

    /// Records the events of a client's write.
    fn record_write(&mut self, ticket: u64, written: &Written) {
        let Some(attempt) = self.attempts.get(&ticket) else {
            if let Sending::Changes(changes) = &written.sending {
                changes
                    .iter()
                    .for_each(|change| self.record_internal_event(change));
            }
            return;
        };
        let operation = attempt.operation;
        if let Sending::Changes(changes) = &written.sending {
            for change in changes {
                if !self.planned.has(ticket) || self.ledger.entry(change.event.dot).is_none() {
                    self.record_change(operation, change);
                }
            }
        } else if written.repeated {
            self.coverage.count("a vnode recognised a retry");
        }
        let dots = self.ledger.dots_of(operation);
        let dots: Vec<Dot> = dots
            .filter(|&dot| written.contexts.iter().any(|c| c.contains(dot)))
            .collect();
        if let Some(attempt) = self.attempts.get_mut(&ticket) {
            attempt.dots = dots;
        }
    }

    pub(super) fn record_change(&mut self, operation: usize, change: &Change) {
        let Change { event, delta } = change;
        if event.operation.is_none() {
            self.record_internal_event(change);
            return;
        }
        if let Some(earlier) = self.ledger.entry(event.dot) {
            let earlier = &earlier.event;
            let what = format!("{event:?} reuses the dot of {earlier:?}");
            return self.ledger.violate("naming", what);
        }
        let covers = self.removable_by(operation, change);
        if event.row.leaf() == Leaf::Share && is_removal(event) {
            self.coverage.count("a counter was reset");
        }
        if event.row.leaf() == Leaf::Cleared {
            self.coverage.count("a collection was removed by a clear");
        }
        let version = delta.versions().get(&event.dot);
        let body = version.map(|version| version.body.clone());
        let expires_ms = version.and_then(|version| version.expires_ms);
        let event = event.clone();
        let operation = Some(operation);
        self.trace.say(
            self.queue.now(),
            format_args!("created {}", EventSummary(&event)),
        );
        self.ledger.enter(LedgerEntry {
            event,
            operation,
            body,
            expires_ms,
            covers,
            covered_by: Vec::new(),
        });
    }

    /// Returns the events that an event of a client's write may remove: the client's context if it
    /// passed one, whatever the vnode computed; otherwise the events that the vnode had seen.
    fn removable_by(&self, operation: usize, change: &Change) -> Context {
        let Change { event, delta } = change;
        let prefix = event.row.prefix();
        let path = event.row.path();
        let leaf = event.row.leaf();
        let changes = self.ledger.operations[operation].changes.iter();
        let mut of_key = changes.filter(|w| self.ledger.subjects[w.subject].prefix == prefix);
        let mut by_vnode = delta.context().clone();
        if leaf == Leaf::Cleared {
            by_vnode.join(&Context::of(cleared::removed(delta).unwrap_or_default()));
            return by_vnode;
        }
        let Some(KeyChange { context, edits, .. }) = of_key.next() else {
            return by_vnode;
        };
        let is_of_row = |edit: &&FieldEdit| path.names().starts_with(edit.path.names());
        let is_put = leaf == Leaf::Value && !is_removal(event);
        // Disabling a flag and resetting a counter remove what the owners have.
        let is_by_context = is_removal(event)
            && !matches!(leaf, Leaf::Share | Leaf::Flag)
            && edits.iter().filter(is_of_row).count() == 1
            && !context.is_empty();
        if is_put || is_by_context {
            let mut removable = context.clone();
            if leaf == Leaf::Register {
                let outdone = self.written_before(&event.row, context);
                removable.join(&Context::of(outdone.intersection(by_vnode.dots())));
            }
            removable
        } else {
            by_vnode
        }
    }

    /// Returns the events of a row that are no later than an assignment in a context.
    fn written_before(&self, row: &RowKey, context: &Context) -> DotSet {
        let prefix = row.prefix();
        let events = || {
            let events = self.ledger.entries_of(&prefix).map(|entry| &entry.event);
            events.filter(|event| event.row == *row && !is_removal(event))
        };
        let seen = events().filter(|event| context.contains(event.dot));
        let last_ms = seen.map(|event| event.hlc.milliseconds()).max();
        let earlier = events().filter(|event| Some(event.hlc.milliseconds()) <= last_ms);
        earlier.map(|event| event.dot).collect()
    }

    /// Records an event that no client asked for. A vnode cancelled a duplicate increment, removed
    /// a share that had been reset, removed an alias or wrote an archive; or an operator or a
    /// proposer wrote.
    pub(super) fn record_internal_event(&mut self, change: &Change) {
        if self.ledger.entry(change.event.dot).is_none() {
            let is_share = change.event.row.leaf() == Leaf::Share;
            let strong = change.event.row.strong();
            let is_operators = change.event.operation.is_some() && strong.is_none();
            let is_removal = change.delta.versions().is_empty();
            let share = Share::of(&change.delta).ok();
            let folded = share.filter(|share| is_share && !share.has_no_total());
            let reset = folded.as_ref().filter(|share| share.is_reset());
            let moved = reset.map(|share| (change.event.dot, share.added().upto));
            self.ledger.moves.extend(moved);
            self.coverage.count(match (is_share, is_removal) {
                _ if moved.is_some() => "a share was folded",
                _ if folded.is_some() => "the share of a fold was written",
                _ if change.event.row.subscribed_bucket().is_some() => "a subscription changed",
                _ if change.event.row.lifetime().is_some() => "the row of a lifetime changed",
                _ if strong == Some(StrongRow::Term) => "a term was claimed",
                (_, true) if strong.is_some() => "a tombstone was purged",
                _ if strong.is_some() => "a proposal was made",
                (true, true) => "a reset counter share was removed",
                (true, false) => "a duplicate increment was cancelled",
                (false, true) => "an alias was removed",
                (false, false) if is_operators => "a key outside the ledger was written",
                (false, false) => "an archive was written",
            });
            self.trace.say(
                self.queue.now(),
                format_args!("created {}", EventSummary(&change.event)),
            );
            self.record_lifetime(change);
            let version = change.delta.versions().get(&change.event.dot);
            self.ledger.enter(LedgerEntry {
                event: change.event.clone(),
                operation: None,
                body: None,
                expires_ms: version
                    .and_then(|version| version.expires_ms)
                    .filter(|_| is_operators),
                // Owners that know of a drop discard the versions that the bucket's writes
                // overwrite. An owner that has not heard of the drop may show such a version until
                // it does.
                covers: if is_operators {
                    Context::default()
                } else {
                    change.delta.context().clone()
                },
                covered_by: Vec::new(),
            });
        }
    }

    /// Notes into which lifetime an attempt has written.
    fn record_lifetime(&mut self, Change { event, delta }: &Change) {
        if let Some((operation, (_, lifetime))) =
            event.operation.zip(delta.versions().windows().next())
        {
            let first = *self
                .ledger
                .lifetimes
                .entry(operation.id)
                .or_insert(lifetime.id);
            let differs = first != lifetime.id;
            self.coverage
                .add("two attempts chose different lifetimes", differs.into());
        }
    }

    /// Records the promises of an acknowledged write: those of this node, and of the owners that it
    /// reports as holding the write.
    pub(crate) fn promise_written(&mut self, node: usize, ticket: u64, sending: &Sending) {
        let Some(attempt) = self.attempts.get(&ticket) else {
            return;
        };
        let durability = self.ledger.operations[attempt.operation].durability;
        let now = self.queue.now();
        for dot in attempt.dots.clone() {
            if durability < Durability::Synced {
                self.ledger.promise(dot, node, durability, now);
            }
            let Sending::Held(holders) = sending else {
                continue;
            };
            for &holder in holders {
                let holder = self.index_of(holder);
                // The report may be older than the copy of that owner.
                let disk_since = self.nodes[holder].disk_since;
                let before = now.saturating_sub(STALE_REPORTS);
                if disk_since < before && !self.ledger.has_got_since(holder, dot, before) {
                    self.ledger.promise(dot, holder, Durability::Synced, now);
                }
            }
        }
    }

    /// Records the promise of a node that has synced a write which it coordinates.
    pub(crate) fn promise_synced(&mut self, node: usize, ticket: u64) {
        if let Some(attempt) = self.attempts.get(&ticket) {
            self.ledger
                .promise_all(&attempt.dots, node, self.queue.now());
        }
    }

    /// Records the events that a peer's request asks this node to store or to read durably. The
    /// answer is a promise to keep those events.
    pub(crate) fn record_request(&mut self, node: usize, call: u64, request: &PeerRequest) {
        if let PeerRequest::Read(read) = request
            && let Some(durability) = read.durable
            && let Some(read) = DurableRead::of(&read.selection, durability, &self.ledger.subjects)
            && let Some(process) = &mut self.nodes[node].process
        {
            process.durable_reads.insert(call, read);
        }
        let (dots, durability): (Vec<Dot>, _) = match request {
            PeerRequest::Replicate(replicate) | PeerRequest::Keep(Kept::Changes(replicate)) => {
                let changes = replicate.changes.iter();
                (
                    changes.map(|change| change.event.dot).collect(),
                    replicate.durability,
                )
            }
            PeerRequest::Relay(relay) => {
                self.coverage.count("a write was relayed");
                let replicate = PeerRequest::Replicate(relay.replicate.clone());
                return self.record_request(node, call, &replicate);
            }
            PeerRequest::Again(again) | PeerRequest::Keep(Kept::Again(again)) => {
                (again.dots.iter().collect(), again.durability)
            }
            PeerRequest::Absorb(absorb) => {
                let events = absorb.bundle.events.iter();
                (events.map(|event| event.dot).collect(), absorb.durability)
            }
            _ => return,
        };
        if let Some(process) = &mut self.nodes[node].process {
            process.peer_writes.insert(call, (dots, durability));
        }
    }

    /// Records the promises and the coverage of an answer to a peer.
    pub(crate) fn promise_answer(&mut self, node: usize, call: u64, reply: &PeerReply) {
        match reply {
            PeerReply::Relayed(acked) if acked.contains(&self.nodes[node].id) => {
                self.promise_answer(node, call, &PeerReply::Acked);
            }
            PeerReply::Acked => {
                let process = self.nodes[node].process.as_ref();
                let stored = process.and_then(|process| process.peer_writes.get(&call).cloned());
                let now = self.queue.now();
                if let Some((dots, durability)) = stored {
                    for dot in dots {
                        self.ledger.promise(dot, node, durability, now);
                    }
                }
            }
            PeerReply::Rows(rows) => {
                if rows.catching_up {
                    self.coverage.count("a replica answered while catching up");
                }
                if !rows.left_out.is_empty() {
                    self.coverage
                        .count("a large value was left out of an answer");
                }
                let process = self.nodes[node].process.as_ref();
                if let Some(read) = process.and_then(|process| process.durable_reads.get(&call)) {
                    self.promise_rows(node, &read.clone(), rows);
                }
            }
            PeerReply::Pulled(pulled) if !pulled.bundle.rows.is_empty() => {
                self.coverage.count("a pull transferred rows");
            }
            PeerReply::Run(run) => {
                if run.pages.len() > 1 {
                    self.coverage.count("a run had several pages");
                }
                for page in &run.pages {
                    let page = codec::decode_reply(page).expect(VALID);
                    self.full_syncs.observe(&page, &mut self.coverage);
                }
            }
            _ => {}
        }
    }

    /// Records that a stand-in keeps or drops a hint. Once it is dropped, the owners are bound by
    /// its promise instead.
    fn record_hint(&mut self, node: usize, key: &[u8], is_kept: bool) {
        let kept = kept_dot(key).expect(VALID);
        let Some((vnode, dot)) = kept else {
            return;
        };
        let now = self.queue.now();
        if is_kept {
            self.coverage.count("a hint was kept");
            self.ledger.keep_hint(node, dot, now);
            return;
        }
        self.coverage.count("a hint was dropped");
        let Some(since) = self.ledger.drop_hint(node, dot) else {
            return;
        };
        let ring = &self.rings[node].ring;
        let owners = ring.all_owners(vnode.n, vnode.partition).into_iter();
        let owners: Vec<_> = owners.map(|owner| self.index_of(owner)).collect();
        for owner in owners {
            let before = since.saturating_sub(STALE_REPORTS);
            if self.is_removed(owner) || self.ledger.has_got_since(owner, dot, before) {
                continue;
            }
            let there = &self.nodes[owner];
            // The stand-in may have compared clocks with a disk that has been replaced since.
            let is_new_disk = there.disk_since > 0 && there.disk_since + STALE_REPORTS > since;
            let Some(process) = there.process.as_ref().filter(|_| !is_new_disk) else {
                continue;
            };
            let clock = process.manager.vnode(vnode).map(Vnode::clock);
            let Some(clock) = clock else {
                // The owner has not loaded its vnode yet, or cannot read it.
                continue;
            };
            let dropped = Observation::HintDropped {
                node,
                dot,
                owner,
                holds: clock.contains(dot),
            };
            self.ledger.check(&dropped);
            let now = self.queue.now();
            self.ledger.promise(dot, owner, Durability::Synced, now);
        }
    }
}

pub(crate) fn vnode_of(bits: QBits, row: &RowKey) -> Option<VnodeId> {
    let (n, partition) = row.vnode(bits)?;
    let n = ReplicaCount::new(n).ok()?;
    Some(VnodeId { n, partition })
}

fn is_removal(event: &Event) -> bool {
    let effect = event.operation.map(|operation| operation.effect);
    effect == Some(Effect::Removal)
}

fn logged_events(batch: &WriteBatch) -> impl Iterator<Item = Event> {
    let entries = batch.changes_of(Table::Dotlog);
    let entries = entries.filter_map(|(key, value)| Some(LoggedEvent::decode_all(key, value?)));
    let events = entries.flat_map(|events| events.expect(VALID));
    events.map(|logged| logged.event)
}

const VALID: &str = "a batch holds only bytes that can be decoded";
/// How long after a disk was replaced other nodes may still act on what the old disk contained.
pub(super) const STALE_REPORTS: Instant = 12 * SECOND;
