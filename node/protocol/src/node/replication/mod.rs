//! The path of every write: a vnode stores a client's write or a peer's events, and new events go
//! to the other owners. Repair, hints and bounded counters also use this module.

mod absence;
mod config;
mod confirmation;
mod laggards;
mod pace;
mod peers;
mod relay;
mod run_size;
mod stamps;
mod wall_clock;

use std::collections::BTreeSet;

use crate::base::command::{Command, Rejected, Sending, Written};
use crate::base::event::Event;
use crate::base::keys::KeyPrefix;
use crate::base::messages::{
    Absorb, Bundle, Change, Differences, Fingerprint, KeyedRow, PeerReply, PeerRequest, PullKey,
    Refusal, Relay, Replicate,
};
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::node::batch::{Batch, ClientWrite, WriteError};
use crate::node::lifecycle::Vnodes;
use crate::vnode::core::Vnode;
use crate::vnode::owners::PeerView;
use common::time::Time;
use crdt::Hlc;
use crdt::kinds::Leaf;
use ring::{NodeId, VnodeId};
use wire::Durability;

pub use config::{HintConfig, VnodeManagerConfig};
pub(crate) use confirmation::{AnswerTo, WaitingRequest};
pub(crate) use laggards::agree_on_lag;
pub(crate) use pace::{Pace, Rest};
pub(crate) use peers::{
    Call, ComparisonId, HintCall, IntentPurpose, Peers, Purpose, StrongPurpose, Unanswered,
};
pub use stamps::Past;
pub(crate) use stamps::Stamps;

/// The parts of the vnode manager that store and send events.
pub(crate) struct Replication<'a> {
    pub(crate) config: &'a VnodeManagerConfig,
    pub(crate) hlc: &'a mut Stamps,
    pub(crate) vnodes: &'a mut Vnodes,
    pub(crate) peers: &'a mut Peers,
}

/// Returns why a vnode plans no such write at all.
pub(crate) fn refusal_of(vnode: &Vnode, command: &Command) -> Option<WriteError> {
    let mut keys = command.targets.iter().map(|it| it.prefix.as_bytes());
    if keys.any(|key| vnode.dropped().has_key(key)) {
        return Some(WriteError::Refused(Refusal::Dropped));
    }
    // Without a clock query, a vnode that has lost data would alone decide the key's state.
    let is_blind = !command.can_hear
        && vnode.has_lost_data()
        && (command.removes_blindly() || command.needs_recent_state());
    is_blind.then_some(WriteError::Rejected(Rejected::OwnersDiffer))
}

impl Replication<'_> {
    /// Lends the same parts to a handler that lives for a shorter time.
    pub(crate) fn reborrow(&mut self) -> Replication<'_> {
        Replication {
            config: self.config,
            hlc: self.hlc,
            vnodes: self.vnodes,
            peers: self.peers,
        }
    }

    /// Stores a client's write.
    pub(crate) fn write(
        &mut self,
        id: VnodeId,
        command: &Command,
        durability: Durability,
        batch: &mut Batch<'_>,
    ) -> Result<Result<Written, WriteError>, SourceError> {
        if let Some(error) = self.vnodes.get(&id).and_then(|it| refusal_of(it, command)) {
            return Ok(Err(error));
        }
        if command.read_back.is_some() && batch.read_back_bytes >= READ_BACK_BYTES {
            return Ok(Err(WriteError::Refused(Refusal::Overloaded)));
        }
        let hlc = self.hlc.stamp(batch.now.wall_ms);
        self.store(id, (command, durability), (hlc, None), batch)
    }

    /// Stores a client's write that was planned at `hlc`, in an intent that is chosen now.
    pub(crate) fn write_planned(
        &mut self,
        id: VnodeId,
        write: &ClientWrite,
        (hlc, planned): (Hlc, Written),
        batch: &mut Batch<'_>,
    ) -> Result<Result<Written, WriteError>, SourceError> {
        let command = &write.command;
        let stored = self.store(id, (command, write.durability), (hlc, Some(planned)), batch)?;
        // The events of a bucket that was dropped meanwhile have still taken their dots.
        let mut keys = command.targets.iter().map(|it| it.prefix.as_bytes());
        Ok(match keys.any(|key| self.vnodes.dropped().has_key(key)) {
            true => Err(WriteError::Refused(Refusal::Dropped)),
            false => stored,
        })
    }

    /// Applies a write, after planning it unless it is `planned`, and reads what it returns.
    fn store(
        &mut self,
        id: VnodeId,
        (command, durability): (&Command, Durability),
        (hlc, planned): (Hlc, Option<Written>),
        batch: &mut Batch<'_>,
    ) -> Result<Result<Written, WriteError>, SourceError> {
        let passed_ms = command.has_lifetimes().then(|| self.hlc.passed_ms());
        let conditions = self.vnodes.conditions.clone();
        let written =
            self.vnodes
                .change(id, &self.config.limits, batch, |vnode, limits, stage| {
                    if let Some(passed_ms) = passed_ms {
                        vnode.set_passed_ms(passed_ms);
                    }
                    let mut written = match planned {
                        Some(planned) => {
                            Ok(vnode.apply_planned(hlc, command, planned, &conditions, stage)?)
                        }
                        None => vnode.write(hlc, command, limits, &conditions, stage)?,
                    };
                    if let Ok(written) = &mut written {
                        vnode.shorten_contexts(command, written, stage)?;
                        let knows_time = conditions.certainty.suffices(command.can_hear);
                        written.rows = vnode.read_back(
                            command,
                            written,
                            knows_time.then(|| hlc.milliseconds()),
                            limits,
                            stage,
                        );
                        written.at_ms = hlc.milliseconds();
                        written.end = vnode.reported_end(command, written.at_ms, stage)?;
                        // This very try has proposed the write, and another owner has applied it.
                        // Its rows may show later writes too, like those of any repeated write.
                        let is_own = command
                            .proposed
                            .is_some_and(|it| vnode.clock().contains(it));
                        written.repeated &= !is_own || command.read_back.is_some();
                    }
                    Ok(written)
                })?;
        let written = match written {
            Ok(written) => written,
            Err(refusal) => return Ok(Err(WriteError::Refused(refusal))),
        };
        batch.log(durability);
        batch.touched.push(id);
        if let Ok(written) = &written {
            if let Sending::Changes(changes) = &written.sending {
                log_rights(changes, batch);
            }
            let rows = written.rows.iter().flat_map(|read| &read.rows);
            batch.read_back_bytes += rows.map(KeyedRow::size).sum::<usize>();
        }
        Ok(written.map_err(WriteError::Rejected))
    }

    /// Stores a peer's deltas. A duplicate is acknowledged too, once as durable as requested. A
    /// delta that builds on missing increments is refused; a pull then fetches the delta together
    /// with those increments.
    pub(crate) fn replicate(
        &mut self,
        from: NodeId,
        replicate: &Replicate,
        batch: &mut Batch<'_>,
    ) -> Result<PeerReply, SourceError> {
        let Replicate {
            vnode: id,
            durability,
            changes,
            finished,
            ..
        } = replicate;
        if self.lacks_space(*id, &mut changes.iter().map(|change| &change.event)) {
            return Ok(PeerReply::Refused(Refusal::DiskFull));
        }
        let hlc = self
            .hlc
            .observe(changes.iter().map(|change| change.event.hlc), batch.now);
        let Some(vnode) = self.vnodes.get(id) else {
            return Ok(PeerReply::Refused(self.vnodes.refusal(*id)));
        };
        let Some(changes) = &replicate.expanded(&**vnode.archives()) else {
            return Ok(PeerReply::Refused(Refusal::UnknownArchive));
        };
        let mut dots = changes.iter().map(|change| change.event.dot);
        if vnode.are_outdated(changes) || dots.any(|dot| vnode.sync_will_bring(dot)) {
            return Ok(PeerReply::Refused(Refusal::Behind));
        }
        let has_backlog = vnode.owners().peer(from).is_some_and(PeerView::has_backlog);
        let lacking = vnode.must_pull(changes, &batch.stage);
        match self.vnodes.checked(*id, lacking)? {
            Ok(None) => {}
            Ok(Some(prefix)) => {
                // The peer would search only the start of a backlog for this key, at a high cost.
                if !has_backlog {
                    self.repair(from, *id, prefix, batch);
                }
                return Ok(PeerReply::Refused(Refusal::Behind));
            }
            Err(refusal) => return Ok(PeerReply::Refused(refusal)),
        }
        let may_defer = finished.is_some() && self.vnodes.conditions.may_defer_records;
        let answers = self
            .vnodes
            .change(*id, &self.config.limits, batch, |vnode, _, stage| {
                vnode.receive_write(hlc, changes, may_defer, stage)
            })?;
        Ok(match answers {
            Ok(answers) => {
                self.entered(*id, *durability, &answers, batch);
                match self.are_dropped(changes) {
                    true => PeerReply::Refused(Refusal::Dropped),
                    false => PeerReply::Acked,
                }
            }
            Err(refusal) => PeerReply::Refused(refusal),
        })
    }

    /// Returns whether a write's deltas belong to a dropped bucket. The coordinator does not know
    /// of the drop yet, and must not acknowledge the write.
    pub(crate) fn are_dropped(&self, changes: &[Change]) -> bool {
        mutant!(DroppedWriteAcknowledged => return false);
        let mut rows = changes.iter().map(|change| change.event.row.as_bytes());
        rows.any(|row| self.vnodes.dropped().has_key(row))
    }

    /// Stores the hints that a stand-in delivers.
    pub(crate) fn absorb(
        &mut self,
        from: NodeId,
        absorb: &Absorb,
        batch: &mut Batch<'_>,
    ) -> Result<PeerReply, SourceError> {
        let Absorb {
            vnode: id,
            durability,
            bundle,
        } = absorb;
        let Some(vnode) = self.vnodes.get(id) else {
            return Ok(PeerReply::Refused(self.vnodes.refusal(*id)));
        };
        if vnode.is_bundle_outdated(from, bundle)
            || vnode.full_sync().will_bring_some(bundle, vnode.clock())
        {
            return Ok(PeerReply::Refused(Refusal::Behind));
        }
        if self.lacks_space(*id, &mut bundle.events.iter()) {
            return Ok(PeerReply::Refused(Refusal::DiskFull));
        }
        let absorbed = self.absorb_bundle(*id, bundle, *durability, batch)?;
        Ok(absorbed.map_or_else(PeerReply::Refused, |()| PeerReply::Acked))
    }

    /// Stores rows with their events.
    pub(crate) fn absorb_bundle(
        &mut self,
        id: VnodeId,
        bundle: &Bundle,
        durability: Durability,
        batch: &mut Batch<'_>,
    ) -> Result<Result<(), Refusal>, SourceError> {
        let hlc = self
            .hlc
            .observe(bundle.events.iter().map(|event| event.hlc), batch.now);
        self.vnodes.grew_at = batch.now.time;
        if !self.vnodes.takes_growth() {
            self.vnodes.fetched_bytes += bundle.size() as u64;
        }
        let answers = self
            .vnodes
            .change(id, &self.config.limits, batch, |vnode, _, stage| {
                vnode.absorb(hlc, bundle, stage)
            })?;
        Ok(answers.map(|answers| self.entered(id, durability, &answers, batch)))
    }

    /// Returns true if the disk has too little space for `events`. Known events need no space.
    fn lacks_space(&self, id: VnodeId, events: &mut dyn Iterator<Item = &Event>) -> bool {
        let vnode = self.vnodes.get(&id);
        let is_new = |event: &&Event| vnode.is_none_or(|vnode| !vnode.clock().contains(event.dot));
        let grows = events.filter(is_new).any(Event::grows);
        !self.vnodes.conditions.room.takes(grows)
    }

    /// Pulls the missing events of one key from a peer. Returns the call's tag; `None` if no call
    /// was made.
    pub(crate) fn repair(
        &mut self,
        from: NodeId,
        id: VnodeId,
        prefix: KeyPrefix,
        batch: &mut Batch<'_>,
    ) -> Option<u64> {
        let vnode = self.vnodes.get(&id)?;
        let purpose = Purpose::PullKey(id, prefix.clone());
        if !self.peers.may_pull_key(from, &purpose) {
            return None;
        }
        let pull = PullKey {
            vnode: id,
            incarnation: vnode.actor().nonce,
            prefix,
            have: vnode.clock().clone(),
        };
        Some(
            self.peers
                .call(from, purpose, PeerRequest::PullKey(pull), batch),
        )
    }

    /// Updates the batch after a vnode has stored events, and announces `answers`: the events that
    /// the vnode generated in response.
    pub(crate) fn entered(
        &mut self,
        id: VnodeId,
        durability: Durability,
        answers: &[Change],
        batch: &mut Batch<'_>,
    ) {
        batch.log(durability);
        batch.touched.push(id);
        self.announce(id, answers, batch);
    }

    /// Asks the other owners in this region to pull the keys of events that undo duplicates. Sent
    /// as deltas, these events could overtake their causes.
    pub(crate) fn announce(&mut self, id: VnodeId, changes: &[Change], batch: &mut Batch<'_>) {
        let keys = changes.iter().map(|change| change.event.row.prefix());
        let keys: BTreeSet<KeyPrefix> = keys.collect();
        for prefix in keys.into_iter().take(MOST_ANNOUNCED) {
            for peer in self.neighbours(id) {
                let prefix = prefix.clone();
                self.peers
                    .notify(peer, PeerRequest::Repair { vnode: id, prefix }, batch);
            }
        }
    }

    /// Returns the other owners in this region.
    fn neighbours(&self, id: VnodeId) -> Vec<NodeId> {
        let mut neighbours = self.vnodes.other_owners(id);
        neighbours.retain(|owner| !self.vnodes.topology.is_distant(*owner));
        neighbours
    }

    /// Sends internally generated events to the other owners, through one relay for each other
    /// region. There are no retries: anti-entropy repairs any loss.
    pub(crate) fn spread(&mut self, id: VnodeId, changes: &[Change], batch: &mut Batch<'_>) {
        if changes.is_empty() {
            return;
        }
        let replicate = || Replicate {
            vnode: id,
            durability: Durability::Memory,
            changes: changes.to_vec(),
            archives: Vec::new(),
            finished: None,
            is_compact: false,
        };
        for peer in self.neighbours(id) {
            let request = PeerRequest::Replicate(replicate());
            self.peers.call(peer, Purpose::Spread, request, batch);
        }
        for mut to in self.vnodes.topology.distant_owners(id) {
            let reachable = to.iter().position(|peer| self.peers.is_reachable(*peer));
            let relay = to.remove(reachable.unwrap_or(0));
            let replicate = replicate();
            let needed = 0;
            let request = PeerRequest::Relay(Box::new(Relay {
                replicate,
                to,
                needed,
            }));
            self.peers.notify(relay, request, batch);
        }
    }

    /// Returns which of a peer's vnodes differ from those of this node.
    pub(crate) fn differences(
        &mut self,
        now: Time,
        from: NodeId,
        prints: &[Fingerprint],
    ) -> Differences {
        let mut differences = Differences {
            wall_ms: self.hlc.own_wall_ms(),
            pulls_from_afar: self
                .peers
                .pulled_from_afar
                .is_some_and(|at| now.since(at) < self.config.patience),
            ..Differences::default()
        };
        for print in prints {
            match self.vnodes.get_mut(&print.vnode) {
                Some(vnode) => {
                    if vnode.observe(from, print) {
                        self.peers.hurry(from, print.vnode);
                    }
                    differences.differing.extend(vnode.difference(print));
                }
                None => differences.unknown.push(print.vnode),
            }
        }
        differences
    }
}

/// Forces changes of this node's rights into the write-ahead log before any peer sees them,
/// whatever durability was requested. Otherwise every crash would lose track of spent rights, and
/// the node would have to wait for the other owners.
pub(crate) fn log_rights(changes: &[Change], batch: &mut Batch<'_>) {
    let mut rows = changes.iter().map(|change| &change.event.row);
    if rows.any(|row| row.leaf() == Leaf::Rights) {
        batch.barrier = batch.barrier.max(Durability::Wal);
    }
}

/// The bytes of rows that one batch reads for the answers to its writes. All other writes wait for
/// that, so further writes that want rows are refused.
const READ_BACK_BYTES: usize = 32 << 20;

/// The keys that one announcement names. The pull of each key can bring a whole atomic batch, so
/// the other keys are left to the next comparison.
const MOST_ANNOUNCED: usize = 16;
