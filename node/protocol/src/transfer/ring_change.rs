//! What a change of the ring asks of the vnodes ([`ring::change`]).
//!
//! ```text
//!   Fill    a vnode that this node is given hears every other owner, and pulls what that had seen
//!   Leave   what a vnode had seen that this node leaves becomes durable at all new owners
//!   then    no live layout names this node any more: the vnode is dropped (`lifecycle/quarantine`)
//! ```
//!
//! Filling is stricter than catching up: an owner that is away is waited for, since it may be the
//! only one that holds some write. Only comparisons count that were begun after the phase. Before
//! that an owner may have answered from a time at which nobody wrote to this node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::anti_entropy::first_clocks::FirstClocks;
use crate::mutants::mutant;
use crate::replica::{Batch, Output, Replica};
use crate::time::Time;
use crate::vnode::Vnode;
use crdt::Clock;
use ring::change::Phase;
use ring::{NodeId, VnodeId};

/// What a vnode has heard since a moment: when its filling began, or when it became an heir.
#[derive(Debug, Default)]
pub(crate) struct Filling {
    /// The owners that have been asked to compare clocks since then.
    asked: BTreeSet<NodeId>,
    clocks: FirstClocks,
}

impl Filling {
    /// Notes that an owner is asked to compare clocks.
    pub(crate) fn handle_asked(&mut self, owner: NodeId) {
        self.asked.insert(owner);
    }

    /// Returns the first of these owners that has not been heard since, or that had seen more than
    /// this vnode has.
    pub(crate) fn awaited(
        &self,
        owners: impl Iterator<Item = NodeId>,
        seen: &Clock,
    ) -> Option<NodeId> {
        self.clocks.awaited(owners, seen)
    }

    /// An owner has told its clock; `None` if it equals the one here.
    pub(crate) fn hear(
        &mut self,
        owner: NodeId,
        incarnation: u64,
        clock: Option<&Clock>,
        seen: &Clock,
    ) {
        if self.asked.contains(&owner) {
            self.clocks.hear(owner, incarnation, clock, seen);
        }
    }
}

/// How far this node's vnodes are with the present phase.
#[derive(Debug, Default)]
pub(crate) struct RingWork {
    phase: Phase,
    is_reported: bool,
    /// What the vnodes had seen that this node leaves, when the phase began or when they came into
    /// use.
    left: BTreeMap<VnodeId, Clock>,
    next_look: Time,
    sync: FinalSync,
}

/// What the vnodes were filled with has to be on the disk before that is reported: the nodes that
/// leave them wait for that. No write waits for this sync.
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
    /// Handles a failed batch: a report in it was not sent, and the vnodes have restarted.
    pub(crate) fn handle_failure(&mut self) {
        self.is_reported = false;
        self.sync = FinalSync::NotNeeded;
    }

    /// Does the report of the phase wait for a sync?
    pub(crate) fn needs_sync(&self) -> bool {
        self.sync == FinalSync::Due
    }

    /// Notes that a sync of all that is written begins.
    pub(crate) fn begin_sync(&mut self) {
        if self.sync == FinalSync::Due {
            self.sync = FinalSync::UnderWay;
        }
    }

    /// Notes that this sync has ended, and looks at the phase at once.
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

    /// Returns when to look again whether the work is done.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let is_working = self.phase != Phase::Idle && !self.is_reported;
        is_working.then_some(self.next_look)
    }
}

impl Vnode {
    /// Begins or ends the filling of this vnode.
    pub(crate) fn set_filling(&mut self, is_filling: bool) {
        self.filling = is_filling.then(Filling::default);
    }

    /// Does this vnode still lack what it is filled with?
    pub(crate) fn is_being_filled(&self) -> bool {
        self.fills_from().is_some()
    }

    /// Was this vnode filled in the present phase? From then on it pulls like any other.
    pub(crate) fn is_filled(&self) -> bool {
        self.filling.is_some() && !self.is_being_filled()
    }

    /// Returns the first owner for which a vnode that is being filled waits; `None` if it is
    /// filled.
    #[must_use]
    pub fn fills_from(&self) -> Option<NodeId> {
        mutant!(OldCopyCounts => return None);
        let filling = self.filling.as_ref()?;
        let owners = self.peers().map(|(node, _)| node);
        mutant!(FilledByOneOwner => {
            let mut awaited = owners.map(|owner| filling.awaited([owner].into_iter(), &self.clock));
            let first = self.peers().next().map(|(owner, _)| owner);
            return first.filter(|_| awaited.all(|owner| owner.is_some()));
        });
        filling.awaited(owners, &self.clock)
    }

    /// Returns whether these owners hold durably what this vnode had seen.
    fn is_held_by(&self, owners: &[NodeId], had: &Clock) -> bool {
        mutant!(LeftTooEarly => return true);
        let holds = |owner: &NodeId| {
            let view = self.owners().peer(*owner);
            view.is_some_and(|view| view.durable().covers(had))
        };
        owners.iter().all(holds)
    }
}

impl Replica {
    /// Begins a phase of a ring change.
    pub(crate) fn begin_phase(&mut self, phase: Phase, batch: &mut Batch<'_>) {
        self.vnodes.topology.set_phase(phase);
        for id in self.vnodes.keys().copied().collect::<Vec<_>>() {
            let is_filling = self.vnodes.topology.is_filling(id);
            if let Some(vnode) = self.vnodes.get_mut(&id) {
                vnode.set_filling(is_filling);
            }
        }
        self.ring_work = RingWork {
            phase,
            ..RingWork::default()
        };
        self.look_after_ring(batch);
    }

    /// Looks whether the work of the phase is done. Otherwise it hurries the comparisons for which
    /// vnodes wait.
    pub(crate) fn look_after_ring(&mut self, batch: &mut Batch<'_>) {
        let now = batch.now.time;
        if self.ring_work.poll_timeout().is_none_or(|next| now < next) {
            return;
        }
        self.ring_work.next_look = now.after(LOOK_EVERY);
        self.report_phase(batch);
        if self.ring_work.is_reported {
            return;
        }
        for id in self.vnodes.owned().collect::<Vec<_>>() {
            for owner in self.awaited_by(id).into_iter().flatten() {
                if let Some(peer) = self.peers.get_mut(&owner) {
                    peer.hurried.insert(id);
                }
            }
        }
        self.compare_hurried(batch);
    }

    /// Reports the phase once, if its work is done and on the disk.
    pub(crate) fn report_phase(&mut self, batch: &mut Batch<'_>) {
        if self.ring_work.poll_timeout().is_none() {
            return;
        }
        self.note_left();
        if self.vnodes.owned().any(|id| self.awaited_by(id).is_some()) {
            return;
        }
        self.end_catch_ups(batch);
        let mut owned = self.vnodes.owned();
        let is_filling = owned.any(|id| self.vnodes.topology.is_filling(id));
        if is_filling && self.ring_work.sync != FinalSync::Done {
            if self.ring_work.sync == FinalSync::NotNeeded {
                self.ring_work.sync = FinalSync::Due;
            }
            return;
        }
        self.ring_work.is_reported = true;
        let phase = self.ring_work.phase;
        batch.outputs.push(Output::PhaseDone(phase));
    }

    /// Lets the filled vnodes count for reads, which come to them next. Left alone, one would catch
    /// up only when it covers the latest clock of each owner, at some later comparison.
    fn end_catch_ups(&mut self, batch: &mut Batch<'_>) {
        for vnode in self.vnodes.values_mut().filter(|vnode| vnode.is_filled()) {
            if vnode.owners.catch_up_mut().end() {
                batch.touched.push(vnode.id());
            }
        }
    }

    /// Notes what the vnodes had seen that this node leaves.
    fn note_left(&mut self) {
        // A vnode that was out of use when the phase began is here by now, or later.
        for vnode in self.vnodes.values() {
            if self.vnodes.topology.is_leaving(vnode.id()) {
                let left = self.ring_work.left.entry(vnode.id());
                left.or_insert_with(|| vnode.clock().clone());
            }
        }
    }

    /// Returns the owners with which a vnode compares clocks in the present phase; `None` if it has
    /// done what the phase asks.
    fn awaited_by(&self, id: VnodeId) -> Option<Vec<NodeId>> {
        let vnode = self.vnodes.get(&id);
        if self.vnodes.topology.is_filling(id) {
            // A vnode that is out of use holds nothing yet.
            let Some(vnode) = vnode else {
                return Some(Vec::new());
            };
            vnode.fills_from()?;
            // While it has something to pull, a second comparison would not speed it up.
            let pulling = vnode.filling.as_ref().filter(|_| vnode.may_pull());
            let is_asked = |owner: &NodeId| pulling.is_some_and(|it| it.asked.contains(owner));
            let owners = vnode.peers().map(|(owner, _)| owner);
            return Some(owners.filter(|owner| !is_asked(owner)).collect());
        }
        if !self.vnodes.topology.is_leaving(id) {
            return None;
        }
        let owners = self.vnodes.topology.new_owners(id);
        let had = self.ring_work.left.get(&id);
        let is_held = vnode
            .zip(had)
            .is_some_and(|(vnode, had)| vnode.is_held_by(&owners, had));
        (!is_held).then_some(owners)
    }
}

/// The time between two looks at a phase that is under way.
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
