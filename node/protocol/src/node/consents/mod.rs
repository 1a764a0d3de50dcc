//! Consents: one owner of a vnode at a time applies the writes that depend on the state of their
//! key. Nodes of 0.7.0 know nothing else, so consents serve until `upgrade finish` brings
//! [intents](crate::node::intents).
//!
//! Clients send such writes to the first owner. They notice its stop and its return at different
//! moments, so for a while they use different coordinators. An owner therefore needs the *consent*
//! of each other owner in its region before it applies such a write.
//!
//! ```text
//!   this owner               another owner
//!   Consent       ------->   gives up the consent that it has from this owner
//!   Consent(clock) <------
//!   Pull          ------->   if the clock has events that are missing here
//! ```
//!
//! A consent lasts until its giver asks for one, so a steady coordinator sends nothing. Of two
//! owners that ask at once, the one with the lower number applies its waiting writes first
//! (Ricart and Agrawala, CACM 1981; Carvalho and Roucairol, CACM 1983). A restart forgets all
//! consents, which is safe.
//!
//! Writes stay available: the consent of an owner that is absent is waived (`presence.rs`). Only
//! then can two owners apply such writes at once.

mod presence;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::command::Rejected;
use crate::base::messages::{ConsentRequest, PeerReply, PeerRequest, Pull};
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::node::batch::{Batch, ClientWrite, Output, Pending, WriteError};
use crate::node::lifecycle::Vnodes;
use crate::node::replication::{Call, Purpose, Replication};
use common::time::Time;
use crdt::dots::DotSet;
use presence::Presence;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// The consents that this node has, and the writes that wait for more.
#[derive(Debug, Default)]
pub(crate) struct Consents {
    held: BTreeMap<VnodeId, BTreeMap<NodeId, Consent>>,
    rounds: BTreeMap<VnodeId, Round>,
    /// The greatest number of any round that this node has begun or heard of.
    last_number: u64,
    pub(crate) presence: Presence,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Consent {
    Given,
    /// Counts for as long as the owner is absent.
    Waived,
}

/// The search for the consents that one vnode lacks.
#[derive(Debug, Default)]
pub(crate) struct Round {
    number: u64,
    /// The coordinator limits their number, and their deadlines limit the round.
    pub(crate) writes: Vec<ClientWrite>,
    /// The calls of owners that get their consent after these writes.
    pub(crate) rivals: Vec<(NodeId, u64)>,
    waits: BTreeMap<NodeId, Wait>,
    /// An owner has events that cannot be pulled at once.
    is_behind: bool,
}

/// The wait for the consent of one owner.
#[derive(Debug)]
struct Wait {
    since: Time,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// The owner is asked by the call with this tag.
    Asked(u64),
    /// The owner has consented, and the call with this tag pulls these events.
    Pulling(u64, DotSet),
    /// A call has failed, and the owner is asked again at this time.
    Paused(Time),
}

impl Consents {
    /// Returns whether this node may apply an exclusive write without asking anyone.
    fn has_all(&self, id: VnodeId, vnodes: &Vnodes) -> bool {
        other_owners(id, vnodes).all(|owner| self.has_consent(id, owner))
    }

    fn has_consent(&self, id: VnodeId, owner: NodeId) -> bool {
        match self.held.get(&id).and_then(|all| all.get(&owner)) {
            Some(Consent::Given) => true,
            Some(Consent::Waived) => self.presence.is_absent(owner),
            None => false,
        }
    }

    /// Returns the vnodes in which writes wait.
    pub(crate) fn waiting_vnodes(&self) -> Vec<VnodeId> {
        self.rounds.keys().copied().collect()
    }

    /// Returns when an owner is to be asked again or given up, or a write to be refused.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let of_wait = |(&owner, wait): (&NodeId, &Wait)| {
            let end = self.presence.end_of_patience(owner, wait.since);
            match wait.step {
                Step::Paused(until) => until.min(end),
                Step::Asked(_) | Step::Pulling(..) => end,
            }
        };
        let times = self.rounds.values().flat_map(|round| {
            let deadlines = round.writes.iter().map(|write| write.until);
            round.waits.iter().map(of_wait).chain(deadlines)
        });
        times.min()
    }

    /// Forgets all consents, so that none is kept for a vnode or an owner that has left.
    pub(crate) fn handle_topology(&mut self, peers: &BTreeSet<NodeId>, now: Time) {
        self.held.clear();
        self.presence.handle_peers(peers, now);
    }

    /// Moves all requests to `pending` after a failed batch, which may have held pulled events.
    pub(crate) fn give_up(&mut self, pending: &mut Vec<Pending>) {
        self.held.clear();
        for round in std::mem::take(&mut self.rounds).into_values() {
            round.list_in(pending);
        }
    }
}

impl Round {
    /// Adds the requests of this round to those that are refused if the batch fails.
    pub(crate) fn list_in(&self, pending: &mut Vec<Pending>) {
        let writes = self.writes.iter().map(|write| Pending::Write(write.ticket));
        let rivals = (self.rivals.iter()).map(|&(from, call)| Pending::Request(from, call));
        for request in writes.chain(rivals) {
            if !pending.contains(&request) {
                pending.push(request);
            }
        }
    }
}

/// The parts of the vnode manager that ask for consents and give them.
pub(crate) struct ConsentHandler<'a> {
    pub(crate) consents: &'a mut Consents,
    /// The requests that are refused if the batch fails.
    pub(crate) pending: &'a mut Vec<Pending>,
    pub(crate) replication: Replication<'a>,
}

impl ConsentHandler<'_> {
    /// Returns a write that may be applied at once, and keeps any other until the turn has come.
    pub(crate) fn admit(
        &mut self,
        id: VnodeId,
        write: ClientWrite,
        batch: &mut Batch<'_>,
    ) -> Option<ClientWrite> {
        let vnodes = &*self.replication.vnodes;
        if !write.command.is_exclusive() {
            return Some(write);
        }
        let consents = &mut *self.consents;
        if !consents.rounds.contains_key(&id) && consents.has_all(id, vnodes) {
            self.probe_absent_owners(id, batch);
            return Some(write);
        }
        let round = consents.rounds.entry(id).or_insert_with(|| {
            consents.last_number = consents.last_number.saturating_add(1);
            Round {
                number: consents.last_number,
                ..Round::default()
            }
        });
        round.writes.push(write);
        None
    }

    /// Answers an owner that asks for consent. `None` if the writes that wait here come first.
    pub(crate) fn handle_request(
        &mut self,
        (from, call): (NodeId, u64),
        request: ConsentRequest,
        now: Time,
    ) -> Option<PeerReply> {
        let here = self.replication.vnodes.topology.node();
        self.consents.last_number = self.consents.last_number.max(request.number);
        if let Some(round) = self.consents.rounds.get_mut(&request.vnode)
            && (round.number, here) < (request.number, from)
        {
            round.rivals.push((from, call));
            self.consents.presence.handle_arrival(from, now);
            return None;
        }
        Some(self.consent(request.vnode, from, now))
    }

    /// Gives an owner this node's consent. An answer that is still to come from that owner stops
    /// counting, because the owner may have sent it before it asked.
    pub(crate) fn consent(&mut self, id: VnodeId, to: NodeId, now: Time) -> PeerReply {
        self.consents.presence.handle_arrival(to, now);
        if let Some(consents) = self.consents.held.get_mut(&id) {
            consents.remove(&to);
        }
        if let Some(round) = self.consents.rounds.get_mut(&id) {
            round.waits.remove(&to);
        }
        let vnode = self.replication.vnodes.get(&id);
        let clock = vnode.map(|vnode| vnode.clock().clone()).unwrap_or_default();
        mutant!(ConsentHidesSwitch => return PeerReply::Consent(clock));
        match self.replication.vnodes.chooses_intents {
            true => PeerReply::LastConsent(clock),
            false => PeerReply::Consent(clock),
        }
    }

    /// Handles the reply to a request for consent, or to the pull that follows it.
    pub(crate) fn handle_reply(
        &mut self,
        id: VnodeId,
        (tag, call): (u64, &Call),
        reply: Option<PeerReply>,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let (owner, now) = (call.peer, batch.now.time);
        if let Some(PeerReply::Consent(_) | PeerReply::LastConsent(_)) = reply {
            self.consents.presence.handle_answer(owner, call.begun, now);
        }
        let round = self.consents.rounds.get_mut(&id);
        let Some(wait) = round.and_then(|round| round.waits.get_mut(&owner)) else {
            return Ok(());
        };
        if !matches!(wait.step, Step::Asked(own) | Step::Pulling(own, _) if own == tag) {
            return Ok(());
        }
        let step = std::mem::replace(&mut wait.step, Step::Paused(now.after(PAUSE)));
        match (step, reply) {
            (Step::Asked(_), Some(PeerReply::Consent(clock) | PeerReply::LastConsent(clock))) => {
                self.fetch(id, owner, clock.dots(), u64::MAX, batch);
            }
            (Step::Pulling(_, wanted), Some(PeerReply::Pulled(pulled))) => {
                let durability = Durability::Memory;
                let replication = &mut self.replication;
                _ = replication.absorb_pulled(owner, id, &pulled, durability, batch)?;
                self.fetch(id, owner, &wanted, wanted.len(), batch);
            }
            (_, None) => self.consents.presence.handle_failed_call(owner, now),
            // An owner that refuses a call runs, and so is asked again.
            (_, Some(_)) => {}
        }
        Ok(())
    }

    /// Asks for the consents that a vnode lacks. Returns the round once it is over, with the writes
    /// that may be applied.
    pub(crate) fn advance(&mut self, id: VnodeId, batch: &mut Batch<'_>) -> Option<Round> {
        let mut round = self.consents.rounds.remove(&id)?;
        let now = batch.now.time;
        let is_behind = round.is_behind;
        for write in (round.writes).extract_if(.., |write| is_behind || write.until <= now) {
            let ticket = write.ticket;
            if !self.pending.contains(&Pending::Write(ticket)) {
                self.pending.push(Pending::Write(ticket));
            }
            let result = Err(WriteError::Rejected(Rejected::OwnersDiffer));
            batch.outputs.push(Output::Written { ticket, result });
        }
        if !round.writes.is_empty() {
            self.waive_absent_owners(id, &mut round, now);
            self.ask_owners(id, &mut round, batch);
        }
        if round.writes.is_empty() || round.waits.is_empty() {
            round.list_in(self.pending);
            return Some(round);
        }
        self.consents.rounds.insert(id, round);
        None
    }

    /// An absent owner may have applied a write after the others had consented. A quorum has that
    /// write if it was acknowledged, so the others are asked again.
    fn waive_absent_owners(&mut self, id: VnodeId, round: &mut Round, now: Time) {
        let consents = &mut *self.consents;
        for (&owner, wait) in &round.waits {
            if consents.presence.end_of_patience(owner, wait.since) <= now {
                consents.presence.handle_absence(owner, now);
            }
        }
        for owner in other_owners(id, self.replication.vnodes) {
            if consents.presence.is_absent(owner) && !consents.has_consent(id, owner) {
                round.waits.clear();
                let held = consents.held.entry(id).or_default();
                held.retain(|&other, _| consents.presence.is_absent(other));
                held.insert(owner, Consent::Waived);
            }
        }
    }

    fn ask_owners(&mut self, id: VnodeId, round: &mut Round, batch: &mut Batch<'_>) {
        let now = batch.now.time;
        let owners = other_owners(id, self.replication.vnodes);
        let lacking = Vec::from_iter(owners.filter(|&owner| !self.consents.has_consent(id, owner)));
        round.waits.retain(|owner, _| lacking.contains(owner));
        for owner in lacking {
            let wait = round.waits.entry(owner).or_insert(Wait {
                since: now,
                step: Step::Paused(now),
            });
            if matches!(wait.step, Step::Paused(until) if until <= now) {
                wait.step = Step::Asked(self.ask(id, owner, round.number, batch));
            }
        }
    }

    /// Finds out whether an owner whose consent is waived answers again. No write waits for that.
    fn probe_absent_owners(&mut self, id: VnodeId, batch: &mut Batch<'_>) {
        let consents = self.consents.held.get(&id).into_iter().flatten();
        let waived = consents.filter(|(_, consent)| **consent == Consent::Waived);
        for owner in Vec::from_iter(waived.map(|(&owner, _)| owner)) {
            if self.consents.presence.begin_probe(owner, batch.now.time) {
                self.ask(id, owner, self.consents.last_number, batch);
            }
        }
    }

    fn ask(&mut self, vnode: VnodeId, owner: NodeId, number: u64, batch: &mut Batch<'_>) -> u64 {
        let request = PeerRequest::Consent(ConsentRequest { vnode, number });
        let peers = &mut *self.replication.peers;
        peers.call(owner, Purpose::Consent(vnode), request, batch)
    }

    /// Counts the consent of an owner if its `events` are here, and otherwise pulls them. The last
    /// pull has asked for `lacked` events.
    fn fetch(
        &mut self,
        id: VnodeId,
        owner: NodeId,
        events: &DotSet,
        lacked: u64,
        batch: &mut Batch<'_>,
    ) {
        let Replication {
            config,
            vnodes,
            peers,
            ..
        } = &mut self.replication;
        let (Some(vnode), Some(round)) = (vnodes.get(&id), self.consents.rounds.get_mut(&id))
        else {
            return;
        };
        let want = events.difference(vnode.clock().dots());
        // A full disk takes only removals, whose clock queries pull the events of their own keys.
        if want.is_empty() || !vnodes.takes_growth() {
            round.waits.remove(&owner);
            let consents = self.consents.held.entry(id).or_default();
            consents.insert(owner, Consent::Given);
            return;
        }
        let most = u64::try_from(config.limits.rows_per_operation).unwrap_or(u64::MAX);
        if want.len() >= lacked || want.len() > most {
            // Anti-entropy fetches a backlog, while another owner takes the writes.
            round.is_behind = true;
            return;
        }
        let pull = Pull {
            vnode: id,
            incarnation: vnode.actor().nonce,
            want: want.clone(),
            have: vnode.clock().clone(),
            need: None,
        };
        let tag = peers.call(owner, Purpose::Consent(id), PeerRequest::Pull(pull), batch);
        let wait = Wait {
            since: batch.now.time,
            step: Step::Pulling(tag, want),
        };
        round.waits.insert(owner, wait);
    }
}

/// Returns the other owners of a vnode in this region, in all live layouts.
fn other_owners(id: VnodeId, vnodes: &Vnodes) -> impl Iterator<Item = NodeId> {
    let owners = vnodes.get(&id).into_iter().flat_map(|vnode| vnode.peers());
    let owners = owners.map(|(owner, _)| owner);
    owners.filter(|&owner| !vnodes.topology.is_distant(owner))
}

/// The pause before an owner is asked again after a failed call.
const PAUSE: Duration = Duration::from_millis(20);
