//! The slots that hold vnodes. A vnode is serving, unreadable or damaged.
//!
//! Background work visits only the vnodes that are *awake*, and a sync of the disk only those that
//! may have *changed* since the last one. Mutable access marks a vnode as both, so callers cannot
//! forget to.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::node::lifecycle::Backoff;
use ring::VnodeId;

/// A slot for each vnode. `T` is a serving vnode, and `D` is the state kept for a damaged vnode.
#[derive(Debug)]
pub(crate) struct Slots<T, D> {
    slots: BTreeMap<VnodeId, Slot<T, D>>,
    /// An index of the unreadable slots. Usually empty, but consulted for every batch.
    unreadable: BTreeSet<VnodeId>,
    awake: BTreeSet<VnodeId>,
    changed: BTreeSet<VnodeId>,
}

/// One vnode, in use or not.
#[derive(Debug)]
struct Slot<T, D> {
    state: State<T, D>,
    backoff: Backoff,
    /// If true, the vnode is already in the `awake` set, which saves each write a lookup.
    is_awake: bool,
    /// The same for the `changed` set.
    is_changed: bool,
}

#[derive(Debug)]
enum State<T, D> {
    /// The vnode takes reads and writes. Boxed, because the vnode outlives this state.
    Serving(Box<T>),
    Unreadable(Unreadable<T>),
    Damaged(D),
}

/// A vnode that had a read error, and is out of use until a restart succeeds.
#[derive(Debug)]
pub struct Unreadable<T> {
    reason: String,
    /// The vnode's last serving state. `None` if the vnode has not served since the node started.
    before: Option<Box<T>>,
}

impl<T> Unreadable<T> {
    /// Returns a description of the read error.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Returns true if the vnode has served since the node started. If so, the scrub pass finds out
    /// whether the error is permanent; otherwise only the restart is retried.
    pub fn has_served(&self) -> bool {
        self.before.is_some()
    }
}

impl<T, D> Default for Slots<T, D> {
    fn default() -> Self {
        Self {
            slots: BTreeMap::new(),
            unreadable: BTreeSet::new(),
            awake: BTreeSet::new(),
            changed: BTreeSet::new(),
        }
    }
}

impl<T, D> Slots<T, D> {
    /// Returns a vnode that serves.
    pub(crate) fn get(&self, id: &VnodeId) -> Option<&T> {
        self.slots.get(id)?.serving()
    }

    /// Wakes and returns a serving vnode.
    pub(crate) fn get_mut(&mut self, id: &VnodeId) -> Option<&mut T> {
        let slot = self.slots.get_mut(id)?;
        let State::Serving(vnode) = &mut slot.state else {
            return None;
        };
        if !std::mem::replace(&mut slot.is_awake, true) {
            self.awake.insert(*id);
        }
        if !std::mem::replace(&mut slot.is_changed, true) {
            self.changed.insert(*id);
        }
        debug_assert!(self.awake.contains(id), "a vnode that may change is awake");
        Some(vnode)
    }

    /// Returns the serving vnodes that are awake, starting at `from`.
    pub(crate) fn awake(&self, from: Bound<VnodeId>) -> impl Iterator<Item = &T> {
        let ids = self.awake.range((from, Bound::Unbounded));
        ids.filter_map(|id| self.get(id))
    }

    /// Visits the vnodes that are awake, and serve or have served. Marks none as changed, so
    /// `visit` must add no event.
    pub(crate) fn visit_awake(&mut self, mut visit: impl FnMut(&mut T)) {
        for id in &self.awake {
            if let Some(vnode) = self.slots.get_mut(id).and_then(Slot::last_serving) {
                visit(vnode);
            }
        }
    }

    /// Visits the vnodes that may have changed, and serve or have served. A vnode keeps its mark if
    /// `visit` returns true. Returns whether any mark is left.
    pub(crate) fn retain_changed(&mut self, mut visit: impl FnMut(&mut T) -> bool) -> bool {
        self.changed.retain(|id| {
            self.slots.get_mut(id).is_some_and(|slot| {
                slot.is_changed = slot.last_serving().is_some_and(&mut visit);
                slot.is_changed
            })
        });
        !self.changed.is_empty()
    }

    /// Includes a vnode in background work again.
    pub(crate) fn wake(&mut self, id: VnodeId) {
        if let Some(slot) = self.slots.get_mut(&id) {
            slot.is_awake = true;
            self.awake.insert(id);
        }
    }

    pub(crate) fn wake_all(&mut self) {
        self.awake.extend(self.slots.keys());
    }

    /// Excludes a vnode from background work until the next wake-up.
    pub(crate) fn sleep(&mut self, id: VnodeId) {
        self.awake.remove(&id);
        if let Some(slot) = self.slots.get_mut(&id) {
            slot.is_awake = false;
        }
    }

    /// Returns the ids of all vnodes that serve.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &VnodeId> {
        let slots = self.slots.iter();
        slots.filter_map(|(id, slot)| slot.serving().map(|_| id))
    }

    /// Returns all vnodes that serve.
    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.slots.values().filter_map(Slot::serving)
    }

    /// Wakes all vnodes, and returns the serving vnodes.
    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.wake_all();
        self.changed.extend(self.slots.keys());
        let slots = self.slots.values_mut();
        slots.filter_map(|slot| match &mut slot.state {
            State::Serving(vnode) => Some(&mut **vnode),
            State::Unreadable(_) | State::Damaged(_) => None,
        })
    }

    /// Returns the first vnode, starting at `from`, whose stored bytes can be checked: a serving
    /// vnode, or an unreadable vnode that has served before.
    pub(crate) fn first_known(&self, from: Bound<VnodeId>) -> Option<(VnodeId, &T)> {
        let mut slots = self.slots.range((from, Bound::Unbounded));
        slots.find_map(|(&id, slot)| match &slot.state {
            State::Serving(vnode) => Some((id, &**vnode)),
            State::Unreadable(unreadable) => Some((id, unreadable.before.as_deref()?)),
            State::Damaged(_) => None,
        })
    }

    /// Returns the vnodes that could not be read.
    pub(crate) fn unreadable(&self) -> impl Iterator<Item = (VnodeId, &Unreadable<T>)> {
        let slots = self.unreadable_slots();
        slots.filter_map(|(id, slot)| match &slot.state {
            State::Unreadable(unreadable) => Some((id, unreadable)),
            State::Serving(_) | State::Damaged(_) => None,
        })
    }

    /// Returns the vnodes that could not be read, each with its failures.
    pub(crate) fn retries(&self) -> impl Iterator<Item = (VnodeId, &Backoff)> {
        self.unreadable_slots()
            .map(|(id, slot)| (id, &slot.backoff))
    }

    fn unreadable_slots(&self) -> impl Iterator<Item = (VnodeId, &Slot<T, D>)> {
        let ids = self.unreadable.iter();
        ids.filter_map(|id| Some((*id, self.slots.get(id)?)))
    }

    /// Returns the damaged vnodes.
    pub(crate) fn damaged(&self) -> impl Iterator<Item = (VnodeId, &D)> {
        self.slots
            .iter()
            .filter_map(|(&id, slot)| match &slot.state {
                State::Damaged(damaged) => Some((id, damaged)),
                State::Serving(_) | State::Unreadable(_) => None,
            })
    }

    /// Returns a damaged vnode's state, and the backoff for emptying the vnode.
    pub(crate) fn damaged_mut(&mut self, id: VnodeId) -> Option<(&mut D, &mut Backoff)> {
        let slot = self.slots.get_mut(&id)?;
        match &mut slot.state {
            State::Damaged(damaged) => Some((damaged, &mut slot.backoff)),
            State::Serving(_) | State::Unreadable(_) => None,
        }
    }

    /// Returns true if the vnode has a slot, in any state.
    pub(crate) fn contains(&self, id: VnodeId) -> bool {
        self.slots.contains_key(&id)
    }

    /// Returns a damaged vnode's state.
    pub(crate) fn damage(&self, id: VnodeId) -> Option<&D> {
        match &self.slots.get(&id)?.state {
            State::Damaged(damaged) => Some(damaged),
            State::Serving(_) | State::Unreadable(_) => None,
        }
    }

    /// Returns every vnode that has a slot, in use or not.
    pub(crate) fn ids(&self) -> impl Iterator<Item = VnodeId> {
        self.slots.keys().copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns the failures of a vnode.
    pub(crate) fn backoff(&mut self, id: VnodeId) -> Option<&mut Backoff> {
        self.slots.get_mut(&id).map(|slot| &mut slot.backoff)
    }

    /// Puts a vnode into service. The backoff is kept, since the vnode may fail again soon.
    pub(crate) fn serve(&mut self, id: VnodeId, vnode: T) {
        self.set(id, State::Serving(Box::new(vnode)));
    }

    /// Takes a vnode out of use after a read error. `before` is the vnode that served last.
    pub(crate) fn set_unreadable(&mut self, id: VnodeId, reason: String, before: Option<Box<T>>) {
        self.set(id, State::Unreadable(Unreadable { reason, before }));
    }

    /// Takes a damaged vnode out of use. Resets the backoff, which from now on counts failed
    /// attempts to empty the vnode.
    pub(crate) fn set_damaged(&mut self, id: VnodeId, damaged: D) {
        self.slots.remove(&id);
        self.set(id, State::Damaged(damaged));
    }

    /// Takes the vnode that served last, and leaves the slot unreadable until a replacement is set.
    /// A damaged slot is unchanged.
    pub(crate) fn take(&mut self, id: VnodeId) -> Option<Box<T>> {
        let slot = self.slots.get_mut(&id)?;
        debug_assert_eq!(
            matches!(slot.state, State::Unreadable(_)),
            self.unreadable.contains(&id),
            "the index of unreadable slots is exact"
        );
        let empty = State::Unreadable(Unreadable {
            reason: String::new(),
            before: None,
        });
        match std::mem::replace(&mut slot.state, empty) {
            State::Serving(vnode) => {
                self.unreadable.insert(id);
                Some(vnode)
            }
            State::Unreadable(unreadable) => unreadable.before,
            damaged @ State::Damaged(_) => {
                slot.state = damaged;
                None
            }
        }
    }

    pub(crate) fn remove(&mut self, id: VnodeId) {
        self.slots.remove(&id);
        self.unreadable.remove(&id);
        self.awake.remove(&id);
    }

    fn set(&mut self, id: VnodeId, state: State<T, D>) {
        let backoff = self.slots.remove(&id).map(|slot| slot.backoff);
        let backoff = backoff.unwrap_or_default();
        if let State::Unreadable(_) = state {
            self.unreadable.insert(id);
        } else {
            self.unreadable.remove(&id);
        }
        let slot = Slot {
            state,
            backoff,
            is_awake: true,
            is_changed: true,
        };
        self.slots.insert(id, slot);
        self.awake.insert(id);
        self.changed.insert(id);
    }
}

impl<T, D> Slot<T, D> {
    fn serving(&self) -> Option<&T> {
        match &self.state {
            State::Serving(vnode) => Some(vnode),
            State::Unreadable(_) | State::Damaged(_) => None,
        }
    }

    fn last_serving(&mut self) -> Option<&mut T> {
        match &mut self.state {
            State::Serving(vnode) => Some(vnode),
            State::Unreadable(unreadable) => unreadable.before.as_deref_mut(),
            State::Damaged(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Bound;
    use std::time::Duration;

    use super::{Slots, VnodeId};
    use common::time::Time;
    use ring::{PartitionId, ReplicaCount};

    const ID: VnodeId = VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(0),
    };

    /// One vnode, the number 1, that has failed once.
    fn slots() -> Slots<u32, &'static str> {
        let mut slots = Slots::default();
        slots.serve(ID, 1);
        let now = Time::at(Duration::from_secs(1));
        slots.backoff(ID).expect("there is a slot").count(now);
        slots
    }

    #[test]
    fn a_sync_visits_a_vnode_only_after_mutable_access() {
        let mut slots = slots();
        assert!(slots.retain_changed(|_| true), "a new vnode is marked");
        assert!(!slots.retain_changed(|_| false));
        slots.wake_all();
        assert!(!slots.retain_changed(|_| true), "waking is no change");
        slots.get_mut(&ID);
        assert!(slots.retain_changed(|_| true));
    }

    #[test]
    fn a_vnode_out_of_use_keeps_its_slot() {
        let mut slots = slots();
        let before = slots.take(ID);
        slots.set_unreadable(ID, "a bad block".to_owned(), before);
        assert_eq!((slots.get(&ID), slots.values().count()), (None, 0));
        assert!(slots.contains(ID) && slots.unreadable().count() == 1);
        slots.set_damaged(ID, "damaged");
        assert_eq!(slots.get(&ID), None);
        assert_eq!(slots.damage(ID), Some(&"damaged"));
        assert_eq!((slots.len(), slots.unreadable().count()), (1, 0));
    }

    #[test]
    fn only_a_vnode_that_has_served_can_be_checked_while_it_is_unreadable() {
        let mut slots = slots();
        let before = slots.take(ID);
        slots.set_unreadable(ID, String::new(), before);
        assert_eq!(slots.first_known(Bound::Unbounded), Some((ID, &1)));
        slots.set_unreadable(ID, String::new(), None);
        assert_eq!(slots.first_known(Bound::Unbounded), None);
    }

    #[test]
    fn a_restarted_vnode_keeps_its_failures_and_a_damaged_one_does_not() {
        let mut slots = slots();
        let failed = *slots.backoff(ID).expect("there is a slot");
        let before = slots.take(ID);
        slots.set_unreadable(ID, String::new(), before);
        slots.serve(ID, 2);
        assert_eq!(slots.backoff(ID).copied(), Some(failed));
        slots.set_damaged(ID, "damaged");
        assert_ne!(slots.backoff(ID).copied(), Some(failed));
    }
}
