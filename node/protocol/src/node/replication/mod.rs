//! The path of every write: a vnode stores a client's write or the events of a peer, and new events
//! go to the other owners. Repair, hints and bounded counters all store and send through it.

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
use crate::node::batch::{Batch, WriteError};
use crate::node::lifecycle::Vnodes;
use crate::partition::owners::PeerView;
use crate::partition::vnode::Vnode;
use common::gate::Feature;
use common::time::Time;
use crdt::kinds::Leaf;
use ring::{NodeId, VnodeId};
use wire::Durability;

pub use config::{HintConfig, ReplicaConfig};
pub(crate) use confirmation::{AnswerTo, WaitingRequest};
pub(crate) use laggards::agree_on_lag;
pub(crate) use pace::{Pace, Rest};
pub(crate) use peers::{Call, ComparisonId, HintCall, Peers, Purpose, StrongPurpose, Unanswered};
pub use stamps::Past;
pub(crate) use stamps::Stamps;

/// The parts of a replica that store events and send them.
pub(crate) struct Replication<'a> {
    pub(crate) config: &'a ReplicaConfig,
    pub(crate) hlc: &'a mut Stamps,
    pub(crate) vnodes: &'a mut Vnodes,
    pub(crate) peers: &'a mut Peers,
}

impl Replication<'_> {
    /// Stores a client's write.
    pub(crate) fn write(
        &mut self,
        id: VnodeId,
        command: &Command,
        durability: Durability,
        batch: &mut Batch<'_>,
    ) -> Result<Result<Written, WriteError>, SourceError> {
        let mut keys = command
            .targets
            .iter()
            .map(|target| target.prefix.as_bytes());
        if keys.any(|key| self.vnodes.dropped().has_key(key)) {
            return Ok(Err(WriteError::Refused(Refusal::Dropped)));
        }
        // Without a hearing, this vnode alone would decide what the key holds.
        if !command.can_hear
            && self.vnodes.get(&id).is_some_and(Vnode::has_lost_data)
            && (command.removes_blindly() || command.needs_recent_state())
        {
            return Ok(Err(WriteError::Rejected(Rejected::OwnersDiffer)));
        }
        if command.read_back.is_some() && batch.read_back_bytes >= READ_BACK_BYTES {
            return Ok(Err(WriteError::Refused(Refusal::Overloaded)));
        }
        let hlc = self.hlc.stamp(batch.now.wall_ms);
        let passed_ms = command.has_windows().then(|| self.hlc.passed_ms());
        let conditions = self.vnodes.conditions.clone();
        let written =
            self.vnodes
                .change(id, &self.config.limits, batch, |vnode, limits, stage| {
                    if let Some(passed_ms) = passed_ms {
                        vnode.set_passed_ms(passed_ms);
                    }
                    let mut written = vnode.write(hlc, command, limits, &conditions, stage)?;
                    if let Ok(written) = &mut written {
                        vnode.shorten_contexts(command, written, stage)?;
                        written.rows = vnode.read_back(
                            command,
                            written.repeated,
                            hlc.milliseconds(),
                            limits,
                            stage,
                        );
                        written.at_ms = hlc.milliseconds();
                        written.end = vnode.reported_end(command, written.at_ms, stage)?;
                        // The record keeps the counters of a map that is gone, and no other field.
                        if written.repeated
                            && written.end.is_none()
                            && command.counts_in_expiring_map()
                        {
                            written.rows = None;
                        }
                    }
                    Ok(written)
                })?;
        let written = match written {
            Ok(written) => written,
            Err(refusal) => return Ok(Err(WriteError::Refused(refusal))),
        };
        batch.barrier = batch.barrier.max(durability);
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

    /// Stores deltas. A duplicate is acknowledged too, and only as durably as was asked. A delta
    /// that builds on increments which are missing here is refused: a pull brings it with all of
    /// them.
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

    /// Returns whether the deltas of a write belong to a dropped bucket. Its coordinator has not
    /// heard of that, and must not acknowledge the write.
    pub(crate) fn are_dropped(&self, changes: &[Change]) -> bool {
        mutant!(DroppedWriteAcknowledged => return false);
        let mut rows = changes.iter().map(|change| change.event.row.as_bytes());
        rows.any(|row| self.vnodes.dropped().has_key(row))
    }

    /// Stores rows with their events, which a stand-in delivers.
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
        let answers = self
            .vnodes
            .change(id, &self.config.limits, batch, |vnode, _, stage| {
                vnode.absorb(hlc, bundle, stage)
            })?;
        Ok(answers.map(|answers| self.entered(id, durability, &answers, batch)))
    }

    /// Is there too little free disk space for these events? Events that are here already take
    /// none.
    fn lacks_space(&self, id: VnodeId, events: &mut dyn Iterator<Item = &Event>) -> bool {
        let vnode = self.vnodes.get(&id);
        let is_new = |event: &&Event| vnode.is_none_or(|vnode| !vnode.clock().contains(event.dot));
        let grows = events.filter(is_new).any(Event::grows);
        !self.vnodes.conditions.room.takes(grows)
    }

    /// Pulls what this replica lacks of a key from a peer that has it. Returns the tag of the call,
    /// if one was made.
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

    /// Notes that a vnode has stored events. `answers` are events that it made because of them.
    pub(crate) fn entered(
        &mut self,
        id: VnodeId,
        durability: Durability,
        answers: &[Change],
        batch: &mut Batch<'_>,
    ) {
        batch.barrier = batch.barrier.max(durability);
        batch.touched.push(id);
        self.announce(id, answers, batch);
    }

    /// Has the other owners in this region pull the keys of events that undo duplicates. As deltas,
    /// these could overtake what they depend on.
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

    /// Sends events that no client asked for to the other owners, once. If they are lost, the other
    /// owners pull them.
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
        if !self.vnodes.conditions.gate.has(Feature::OwnFitness) {
            for difference in &mut differences.differing {
                difference.is_catching_up = false;
            }
        }
        differences
    }
}

/// Has changes of this node's rights written to the log before another node hears of them, however
/// durable they were asked to be. A node that forgets at each crash what it spent would have to
/// wait for the others each time.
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
