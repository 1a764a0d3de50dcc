//! The vnodes' work in each phase of a ring change ([`ring::change`]).
//!
//! ```text
//!   Fill    a newly assigned vnode gets every other owner's clock, and pulls those events
//!   Leave   the events of a vnode that this node gives up become durable at all new owners
//!   then    no live layout names this node any more: the vnode is dropped (`lifecycle/deletion`)
//! ```
//!
//! Filling is stricter than catching up: the vnode waits even for an unreachable owner, which may
//! hold the only copy of some write. Only comparisons started during the phase count. An earlier
//! reply may date from before writes were sent to this node.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::mutants::mutant;
use crate::node::batch::{Batch, Output};
use crate::node::lifecycle::Vnodes;
use crate::node::replication::Peers;
use common::time::Time;
use crdt::Clock;
use ring::change::Phase;
use ring::{NodeId, VnodeId};

/// The progress of this node's vnodes in the current phase.
#[derive(Debug, Default)]
pub(crate) struct RingWork {
    phase: Phase,
    is_reported: bool,
    /// The clock of each vnode that this node gives up, taken when the phase began or when the
    /// vnode came into use.
    left: BTreeMap<VnodeId, Clock>,
    next_look: Time,
    sync: FinalSync,
}

/// The disk sync that ends a fill. The data must be durable before the phase is reported, because
/// the departing owners rely on that report. No client write waits for this sync.
#[derive(Debug, Default, PartialEq, Eq)]
enum FinalSync {
    /// The vnodes are not filled yet.
    #[default]
    NotNeeded,
    Due,
    UnderWay,
    Done,
}

impl RingWork {
    /// Handles a failed batch: any report in the batch was lost, and the vnodes have restarted.
    pub(crate) fn handle_failure(&mut self) {
        self.is_reported = false;
        self.sync = FinalSync::NotNeeded;
    }

    /// Returns true if a disk sync must start before the phase can be reported.
    pub(crate) fn needs_sync(&self) -> bool {
        self.sync == FinalSync::Due
    }

    /// Notes the start of a disk sync that covers all earlier writes.
    pub(crate) fn begin_sync(&mut self) {
        if self.sync == FinalSync::Due {
            self.sync = FinalSync::UnderWay;
        }
    }

    /// Notes the end of that sync, and schedules an immediate check of the phase.
    pub(crate) fn end_sync(&mut self, is_done: bool) {
        if self.sync == FinalSync::UnderWay {
            self.sync = if is_done {
                FinalSync::Done
            } else {
                FinalSync::Due
            };
            self.next_look = Time::default();
        }
    }

    /// Returns when to check again whether the work is done.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let is_working = self.phase != Phase::Idle && !self.is_reported;
        is_working.then_some(self.next_look)
    }

    /// Begins a phase of a ring change.
    pub(crate) fn begin(
        &mut self,
        phase: Phase,
        vnodes: &mut Vnodes,
        peers: &mut Peers,
        batch: &mut Batch<'_>,
    ) {
        vnodes.topology.set_phase(phase);
        for id in vnodes.keys().copied().collect::<Vec<_>>() {
            let is_filling = vnodes.topology.is_filling(id);
            if let Some(vnode) = vnodes.get_mut(&id) {
                vnode.set_filling(is_filling);
            }
        }
        *self = Self {
            phase,
            ..Self::default()
        };
        self.check(vnodes, peers, batch);
    }

    /// Reports the phase if its work is done. Otherwise starts the comparisons that vnodes are
    /// waiting for, ahead of schedule.
    pub(crate) fn check(&mut self, vnodes: &mut Vnodes, peers: &mut Peers, batch: &mut Batch<'_>) {
        let now = batch.now.time;
        if self.poll_timeout().is_none_or(|next| now < next) {
            return;
        }
        self.next_look = now.after(LOOK_EVERY);
        self.report(vnodes, batch);
        if self.is_reported {
            return;
        }
        for id in vnodes.owned().collect::<Vec<_>>() {
            for owner in self.awaited_by(id, vnodes).into_iter().flatten() {
                peers.hurry(owner, id);
            }
        }
        peers.compare_hurried(vnodes, batch);
    }

    /// Reports the phase once, if its work is done and on the disk.
    pub(crate) fn report(&mut self, vnodes: &mut Vnodes, batch: &mut Batch<'_>) {
        if self.poll_timeout().is_none() {
            return;
        }
        self.note_left(vnodes);
        if vnodes
            .owned()
            .any(|id| self.awaited_by(id, vnodes).is_some())
        {
            return;
        }
        end_catch_ups(vnodes, batch);
        let is_filling = vnodes.owned().any(|id| vnodes.topology.is_filling(id));
        if is_filling && self.sync != FinalSync::Done {
            if self.sync == FinalSync::NotNeeded {
                self.sync = FinalSync::Due;
            }
            return;
        }
        self.is_reported = true;
        let phase = self.phase;
        batch.outputs.push(Output::PhaseDone(phase));
    }

    /// Records, once per phase, the clock of each vnode that this node gives up.
    fn note_left(&mut self, vnodes: &Vnodes) {
        // Runs on every check, since a vnode may have been out of use when the phase began.
        for vnode in vnodes.values() {
            if vnodes.topology.is_leaving(vnode.id()) {
                let left = self.left.entry(vnode.id());
                left.or_insert_with(|| vnode.clock().clone());
            }
        }
    }

    /// Returns `None` if the vnode has finished the current phase. Otherwise returns the owners to
    /// compare clocks with, which is an empty list if a comparison would not help.
    fn awaited_by(&self, id: VnodeId, vnodes: &Vnodes) -> Option<Vec<NodeId>> {
        let vnode = vnodes.get(&id);
        if vnodes.topology.is_filling(id) {
            // A vnode that is out of use holds nothing yet.
            let Some(vnode) = vnode else {
                return Some(Vec::new());
            };
            if vnode.fills_from().is_none() {
                mutant!(FilledWithoutVoting => return None);
                // Once the old owners have left, too few voters would be there to recover from, and
                // nobody to copy the journals from.
                let lacks_votes = vnodes.recovers_votes(vnode)
                    || (vnodes.chooses_intents && vnode.awaits_pledges());
                return (lacks_votes || vnode.copies_journals()).then(Vec::new);
            }
            // A second comparison would not speed up a vnode that still has events to pull.
            let pulling = vnode.filling().filter(|_| vnode.may_pull());
            let is_asked =
                |owner: &NodeId| pulling.is_some_and(|filling| filling.has_asked(*owner));
            let owners = vnode.peers().map(|(owner, _)| owner);
            return Some(owners.filter(|owner| !is_asked(owner)).collect());
        }
        if !vnodes.topology.is_leaving(id) {
            return None;
        }
        let owners = vnodes.topology.new_owners(id);
        let had = self.left.get(&id);
        let is_held = vnode
            .zip(had)
            .is_some_and(|(vnode, had)| vnode.owners().all_hold(&owners, had));
        (!is_held).then_some(owners)
    }
}

/// Lets the filled vnodes count for reads, which are routed here next. Otherwise a vnode would
/// finish catching up only at some later comparison, on covering every owner's latest clock.
fn end_catch_ups(vnodes: &mut Vnodes, batch: &mut Batch<'_>) {
    vnodes.visit_awake(|vnode| {
        if vnode.is_filled() && vnode.end_catch_up() {
            // The final sync must cover this. With its marker, the vnode would restart as an owner
            // that has lost its data.
            vnode.update_catch_up_marker(&mut batch.stage);
            batch.touched.push(vnode.id());
        }
    });
}

/// The interval between progress checks during a phase.
const LOOK_EVERY: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::{FinalSync, RingWork};

    #[test]
    fn only_a_sync_that_begins_after_the_filling_counts() {
        let mut work = RingWork::default();
        work.begin_sync();
        work.sync = FinalSync::Due;
        work.end_sync(true);
        assert!(work.needs_sync(), "it had begun before");
        work.begin_sync();
        assert!(!work.needs_sync());
        work.end_sync(false);
        assert!(work.needs_sync(), "it has failed");
        work.begin_sync();
        work.end_sync(true);
        assert_eq!(work.sync, FinalSync::Done);
    }
}
