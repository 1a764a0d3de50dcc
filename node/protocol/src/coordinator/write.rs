//! A quorum write. The local replica applies the write first, and assigns the dots. The delta then
//! goes to all other owners at once. The client is answered when w owners have reached the
//! requested durability. They sync at the same time, so this node need not be among them. A write
//! is never rolled back.
//!
//! A sloppy write uses stand-ins for the copies that the reachable owners cannot provide. If no
//! owner is reachable, this node stands in, without any knowledge of the key. So a put without a
//! context becomes a sibling. Removals without a context, conditional writes and removals of whole
//! collections are refused.

use crate::base::messages::{Again, Kept, Need, PeerRequest, Refusal, Replicate, RowsRead};
use crate::coordinator::answer::add_unclocked;
use crate::coordinator::join::Joined;
use crate::coordinator::late_owners::LateOwners;
use crate::coordinator::outbox::Outbox;
use crate::coordinator::relays::Relays;
use crate::coordinator::routes::{
    Routes, changes_bounded_counter, count, dots_of, lacks_space, needs_owner, unavailable,
};
use crate::coordinator::session::{CatchUp, MissingEvents};
use crate::coordinator::stand_ins::StandIns;
use crate::coordinator::{OperationError, Tally, WriteDone, WriteOperation, read_repair};
use crate::node::batch::{Held, Input, WriteError};
use crate::vnode::core::{Command, Sending, Written};
use common::time::Time;
use crdt::Context;
use crdt::dots::DotSet;
use crdt::window::End;
use ring::{LayoutId, NodeId};
use wire::Durability;

/// A write in flight.
#[derive(Debug)]
pub(crate) struct Write {
    ticket: u64,
    here: NodeId,
    operation: WriteOperation,
    /// The number of owners of the key.
    owners: u8,
    /// The owners in all live layouts beside this node.
    other_owners: Vec<NodeId>,
    relays: Option<Box<Relays>>,
    /// Owners to ask again, because they lack the new layout or an earlier event. `None` if this
    /// write asks no owner twice.
    late_owners: Option<LateOwners>,
    /// This node is not an owner of the key, and applies the write as a stand-in.
    stands_in: bool,
    tally: Tally,
    stand_ins: StandIns,
    /// The hint for stand-ins. `None` in a strict write, and until the write is applied locally.
    kept: Option<Kept>,
    /// The request with the archives spelt out, for owners that lack one. `None` if the request
    /// names no archive.
    whole: Option<Replicate>,
    /// When a sloppy write stops waiting for silent owners. `None` afterwards.
    owners_until: Option<Time>,
    /// Fetches the session's events that this node lacks. `None` once none is missing.
    catch_up: Option<CatchUp>,
    /// The rows that an owner with a full disk may pull for a removal.
    need: Option<Box<Need>>,
    entered: Option<Entered>,
    failed: Option<OperationError>,
    timed_out: bool,
}

/// The local replica's result of the write.
#[derive(Debug)]
struct Entered {
    contexts: Vec<Context>,
    omitted: DotSet,
    dots: DotSet,
    repeated: bool,
    is_unfinished: bool,
    rows: Option<Box<RowsRead>>,
    end: Option<End>,
    at_ms: u64,
}

impl Write {
    /// Creates a write, which fails at once if too few nodes can be reached. From `owners_until` on
    /// stand-ins take the place of owners that have not answered.
    pub(crate) fn new(
        now: Time,
        ticket: u64,
        mut operation: WriteOperation,
        routes: Routes<'_>,
        owners_until: Time,
        out: &Outbox,
    ) -> Self {
        let Routes {
            here,
            owners,
            reachable,
            mut stand_ins,
            mut full,
            relays,
        } = routes;
        let stands_in = !owners.read().contains(here);
        stand_ins.retain(|&node| node != here);
        if changes_bounded_counter(&operation) {
            // Only owners hold rights, and a spend that was lost with a hint could oversell.
            operation.sloppy = false;
            stand_ins.clear();
        }
        // Owners count towards both quorums, so pw is also a lower bound of w.
        operation.w = operation.w.max(operation.pw);
        if !operation.sloppy || (stands_in && needs_owner(&operation)) {
            operation.pw = operation.w;
        }
        if stands_in {
            // A stand-in has no state of the key to return.
            operation.command.read_back = None;
            operation.command.finished = None;
        }
        let mut tally = Tally::new(owners.clone(), operation.pw);
        let all = owners.all();
        let is_lost = |node: &&NodeId| owners.is_removed(**node) || !reachable.contains(node);
        // Count these owners as failed, so that a hopeless write is refused before any change.
        for &node in all.iter().filter(is_lost) {
            tally.fail(node);
        }
        let mut failed = unavailable(&operation, &tally, stand_ins.len(), stands_in);
        // The vnode refuses such a write only after its search for earlier attempts, and knows its
        // own disk better.
        full.remove(here);
        operation.command.lacks_space =
            lacks_space(&operation, &tally, &stand_ins, stands_in, &full);
        let missing = MissingEvents::new(now, operation.session.as_ref(), &owners, out);
        if stands_in && missing.is_some() {
            failed = failed.or(Some(OperationError::SessionBehind));
        }
        let is_other = |node: &NodeId| *node != here && !stands_in && !owners.is_removed(*node);
        let need = operation.command.need();
        Self {
            ticket,
            here,
            owners: count(owners.read().len()),
            other_owners: all.into_iter().filter(is_other).collect(),
            relays: relays.filter(|_| !stands_in),
            late_owners: (owners.are_changing()
                || operation.command.read_back.is_some()
                || need.is_some())
            .then(LateOwners::default),
            need,
            stands_in,
            tally,
            stand_ins: StandIns::new(stand_ins),
            kept: None,
            whole: None,
            owners_until: operation.sloppy.then_some(owners_until),
            catch_up: missing.map(|missing| CatchUp::new(missing, here, reachable)),
            entered: None,
            failed,
            timed_out: false,
            operation,
        }
    }

    /// Sends the write to the local replica. In a session, the replica must first hold all of the
    /// session's events.
    pub(crate) fn begin(&mut self, out: &mut Outbox) {
        if self.failed.is_some() {
            return;
        }
        if self.catch_up.is_some() {
            self.hold(None, out);
        } else {
            self.enter(out);
        }
    }

    /// Hands the command to the local replica. This happens once, so the targets are moved and not
    /// cloned.
    fn enter(&mut self, out: &mut Outbox) {
        debug_assert!(
            self.catch_up.is_none(),
            "a write follows its session's events"
        );
        let command = &mut self.operation.command;
        out.submit(Input::Write {
            ticket: self.ticket,
            vnode: self.operation.vnode,
            command: Command {
                targets: std::mem::take(&mut command.targets),
                read_back: command.read_back.take(),
                heard: command.heard.take(),
                target_ttls_ms: std::mem::take(&mut command.target_ttls_ms),
                ..*command
            },
            durability: self.operation.durability,
            stands_in: self.stands_in,
            until: self.operation.deadline,
        });
    }

    /// Rebuilds the operation from the command that the vnode has handed back for a clock query.
    pub(super) fn into_operation(self, command: Command) -> WriteOperation {
        debug_assert!(
            self.entered.is_none(),
            "a write that was entered is not sent back"
        );
        WriteOperation {
            command,
            ..self.operation
        }
    }

    /// Asks the local replica for the session's events, and to pull missing events from a peer.
    fn hold(&self, from: Option<NodeId>, out: &mut Outbox) {
        if let Some(catch_up) = &self.catch_up {
            out.submit(Input::Hold {
                ticket: self.ticket,
                vnode: self.operation.vnode,
                dots: catch_up.missing().clone(),
                need: None,
                from,
            });
        }
    }

    /// Handles the local replica's report on the session's events.
    pub(crate) fn handle_held(&mut self, now: Time, held: Held, out: &mut Outbox) {
        let Some(catch_up) = &mut self.catch_up else {
            return;
        };
        if catch_up.handle_held(now, self.here, held) {
            let from = catch_up.next_peer(now);
            self.hold(from, out);
        } else if catch_up.is_done() {
            self.catch_up = None;
            self.enter(out);
        }
    }

    /// Handles the replica's answer to the write, and sends the write to the other owners.
    pub(crate) fn handle_written(&mut self, result: Result<Written, WriteError>, out: &mut Outbox) {
        let Written {
            sending,
            contexts,
            omitted,
            repeated,
            is_unfinished,
            rows,
            end,
            at_ms,
        } = match result {
            Ok(written) => written,
            Err(WriteError::Rejected(rejected)) => {
                self.failed = Some(OperationError::Rejected(rejected));
                return;
            }
            Err(WriteError::Final(rejected)) => {
                self.failed = Some(OperationError::FinallyRejected(rejected));
                return;
            }
            Err(WriteError::Refused(refusal)) => {
                self.failed = Some(OperationError::Refused(refusal));
                return;
            }
        };
        debug_assert!(
            self.entered.is_none(),
            "the local replica applies a write once"
        );
        let dots = dots_of(&sending);
        if let Some(seen) = &mut self.operation.session {
            seen.join(&dots);
            rows.iter().for_each(|read| seen.join(read.clock.dots()));
            let read = rows.as_deref().into_iter();
            let shown = read.clone().flat_map(read_repair::dots);
            add_unclocked(seen, shown.map(|(_, dot)| dot), read);
        }
        self.entered = Some(Entered {
            contexts,
            omitted,
            dots,
            repeated,
            is_unfinished,
            rows,
            end,
            at_ms,
        });
        if self.stands_in {
            self.stand_ins.expect(self.here);
        }
        // Otherwise the local copy counts when the vnode manager reports its sync.
        if self.operation.durability < Durability::Synced {
            self.handle_ack(self.here, true, out);
        }
        self.send(sending, out);
    }

    fn send(&mut self, sending: Sending, out: &mut Outbox) {
        debug_assert!(
            self.entered.is_some(),
            "a write is applied before replication"
        );
        let vnode = self.operation.vnode;
        let durability = self.operation.durability;
        match sending {
            Sending::Changes(changes) => {
                let replicate = Replicate {
                    vnode,
                    durability,
                    changes,
                    archives: Vec::new(),
                    finished: self.operation.command.finished,
                    is_compact: false,
                };
                self.kept = self
                    .operation
                    .sloppy
                    .then(|| Kept::Changes(replicate.clone()));
                let replicate = match replicate.shortened() {
                    Some(short) => {
                        self.whole = Some(replicate);
                        short
                    }
                    None => replicate,
                };
                self.send_to_owners(PeerRequest::Replicate(replicate), out);
            }
            Sending::Again(dots) => {
                let again = Again {
                    vnode,
                    durability,
                    dots,
                    need: self.need.clone(),
                };
                self.kept = self.operation.sloppy.then(|| Kept::Again(again.clone()));
                self.send_to_owners(PeerRequest::Again(again), out);
            }
            Sending::Held(holders) => {
                // The event is no longer logged. An owner without the event needs a full sync,
                // which takes too long to wait for.
                for &node in &self.other_owners {
                    if holders.contains(&node) {
                        self.tally.ack(node);
                    } else {
                        self.tally.fail(node);
                    }
                }
            }
            Sending::Nothing if self.stands_in => {
                // A stand-in that finds nothing to change does not know what the owners hold.
                self.failed = Some(OperationError::Unavailable {
                    reachable: 0,
                    required: self.operation.w,
                });
            }
            Sending::Nothing => {
                for &node in &self.other_owners {
                    self.tally.ack(node);
                }
            }
        }
    }

    fn send_to_owners(&mut self, request: PeerRequest, out: &mut Outbox) {
        let ticket = self.ticket;
        let deadline = self.operation.deadline;
        if let Some(relays) = &mut self.relays {
            let mut direct = self.other_owners.clone();
            direct.retain(|owner| !out.distant.contains(owner));
            if let PeerRequest::Replicate(replicate) = &request {
                relays.send(ticket, replicate, deadline, out);
            } else {
                direct.extend(relays.take_counted());
            }
            out.call(ticket, &direct, request, deadline);
        } else {
            out.call(ticket, &self.other_owners, request, deadline);
        }
        self.ask_stand_ins(out);
    }

    /// Handles a relay's list of the owners that have the write. A failed relay lists none.
    pub(crate) fn handle_relayed(&mut self, relay: NodeId, acked: &[NodeId], out: &mut Outbox) {
        acked.iter().for_each(|&owner| self.tally.ack(owner));
        let relays = self.relays.as_mut();
        if let Some((owners, request)) =
            relays.and_then(|relays| relays.handle_answer(relay, acked))
        {
            out.call(self.ticket, &owners, request, self.operation.deadline);
        }
    }

    /// Returns whether a node is a relay whose answer is awaited.
    fn awaits_relay(&self, node: NodeId) -> bool {
        self.relays
            .as_ref()
            .is_some_and(|relays| relays.awaits(node))
    }

    /// Handles the acknowledgement or the failure of an owner or stand-in, also of this node.
    pub(crate) fn handle_ack(&mut self, from: NodeId, acked: bool, out: &mut Outbox) {
        if self.awaits_relay(from) {
            return self.handle_relayed(from, &[], out);
        }
        let is_stand_in = self.stand_ins.is_asked(from);
        match (is_stand_in, acked) {
            (true, true) => self.stand_ins.ack(from),
            (true, false) => self.stand_ins.fail(from),
            (false, true) => self.tally.ack(from),
            (false, false) => self.tally.fail(from),
        }
        self.ask_stand_ins(out);
    }

    /// Handles the expiry of the timer from [`Write::poll_timeout`].
    pub(crate) fn handle_timeout(&mut self, now: Time, out: &mut Outbox) {
        self.timed_out |= now >= self.operation.deadline;
        if self.owners_until.is_some_and(|until| until <= now) {
            self.owners_until = None;
            self.ask_stand_ins(out);
        }
        self.ask_late_owners(now, out);
        while let Some(relay) = self.relays.as_ref().and_then(|relays| relays.overdue(now)) {
            self.handle_relayed(relay, &[], out);
        }
        if let Some(catch_up) = &mut self.catch_up
            && catch_up.handle_timeout(now)
        {
            let from = catch_up.next_peer(now);
            self.hold(from, out);
        }
    }

    /// Returns the result, or `None` while the operation is still running.
    pub(crate) fn poll_result(&mut self) -> Option<Result<WriteDone, OperationError>> {
        if let Some(failed) = self.failed {
            return Some(Err(failed));
        }
        if let Some(catch_up) = &self.catch_up {
            return catch_up.failed(self.timed_out).map(Err);
        }
        let Some(entered) = &mut self.entered else {
            // The command is queued at the vnode manager, and may still be applied.
            return self.timed_out.then_some(Err(OperationError::Unknown));
        };
        let WriteOperation { w, pw, .. } = self.operation;
        debug_assert!(pw <= w, "owners count towards w");
        let owners = self.tally.acks();
        let stand_ins = self.stand_ins.acks();
        let acks = self.tally.acks_towards(w) + stand_ins;
        if owners < pw || acks < w {
            // The write fails before its deadline if the missing answers cannot complete the
            // quorum.
            let possible = self.tally.possible_towards(w) + self.stand_ins.possible();
            let is_impossible = self.tally.is_impossible() || possible < w;
            let (acks, required) = if acks < w { (acks, w) } else { (owners, pw) };
            let below = OperationError::BelowQuorum {
                acks,
                required,
                lacking: self.tally.lacking_region(required),
            };
            let error = if entered.is_unfinished {
                OperationError::Unfinished
            } else {
                below
            };
            return (self.timed_out || is_impossible).then_some(Err(error));
        } else if entered.is_unfinished {
            return Some(Err(OperationError::Unfinished));
        }
        let rows = entered.rows.take().map(|read| {
            let mut joined = Joined::default();
            joined.add(*read);
            joined.finish().rows
        });
        Some(Ok(WriteDone {
            contexts: std::mem::take(&mut entered.contexts),
            omitted: std::mem::take(&mut entered.omitted),
            acks,
            stand_ins,
            owners: self.owners,
            rows,
            end: entered.end,
            at_ms: entered.at_ms,
            repeated: entered.repeated,
            seen: self.operation.session.take().unwrap_or_default(),
        }))
    }

    /// Returns when to call [`Write::handle_timeout`].
    pub(crate) fn poll_timeout(&self) -> Time {
        let owners_until = self.owners_until.filter(|_| !self.stand_ins.is_exhausted());
        let catch_up = self.catch_up.as_ref().and_then(CatchUp::poll_timeout);
        let late = self.late_owners.as_ref().and_then(LateOwners::poll_timeout);
        let relays = self
            .relays
            .as_ref()
            .and_then(|relays| relays.poll_timeout());
        let earlier = [owners_until, catch_up, late, relays].into_iter().flatten();
        earlier.fold(self.operation.deadline, Time::min)
    }

    /// Handles an owner's refusal. Returns true if the owner is asked again, because it only lacks
    /// the newest layout, an archive or an earlier event.
    pub(crate) fn handle_refused(
        &mut self,
        now: Time,
        from: NodeId,
        refusal: Refusal,
        out: &mut Outbox,
    ) -> bool {
        if self.awaits_relay(from) {
            return false;
        }
        if let (Refusal::UnknownArchive, Some(whole)) = (refusal, &self.whole) {
            let request = PeerRequest::Replicate(whole.clone());
            out.call(self.ticket, &[from], request, self.operation.deadline);
            return true;
        }
        if refusal == Refusal::Dropped {
            self.failed = Some(OperationError::Refused(refusal));
        }
        let may_pass = matches!(
            refusal,
            Refusal::NotOwner | Refusal::Behind | Refusal::Starting
        );
        let late = self.late_owners.as_mut().filter(|_| may_pass);
        let late = late.filter(|_| self.other_owners.contains(&from));
        late.is_some_and(|late| late.add(now, from))
    }

    /// Tells late owners to pull the write, once their pause is over.
    fn ask_late_owners(&mut self, now: Time, out: &mut Outbox) {
        if let (Some(late), Some(entered)) = (&mut self.late_owners, &self.entered)
            && let Some(owners) = late.take_due(now)
        {
            let again = Again {
                vnode: self.operation.vnode,
                durability: self.operation.durability,
                dots: entered.dots.clone(),
                need: self.need.clone(),
            };
            let request = PeerRequest::Again(again);
            out.call(self.ticket, &owners, request, self.operation.deadline);
        }
    }

    /// Stops waiting for the owners of layouts older than `layout`.
    pub(crate) fn forget_before(&mut self, layout: LayoutId) {
        self.tally.forget_before(layout);
    }

    /// Asks one stand-in for each missing copy: at first for the owners that have failed, later for
    /// all owners that have not answered.
    fn ask_stand_ins(&mut self, out: &mut Outbox) {
        let Some(kept) = &self.kept else {
            return;
        };
        debug_assert!(self.operation.sloppy, "only sloppy writes use stand-ins");
        let owners = if self.owners_until.is_some() {
            self.tally.possible_towards(self.operation.w)
        } else {
            self.tally.acks_towards(self.operation.w)
        };
        let mut asked = Vec::new();
        while owners + self.stand_ins.expected() < self.operation.w {
            let Some(next) = self.stand_ins.ask_next() else {
                break;
            };
            asked.push(next);
        }
        if !asked.is_empty() {
            let request = PeerRequest::Keep(kept.clone());
            out.call(self.ticket, &asked, request, self.operation.deadline);
        }
    }
}
