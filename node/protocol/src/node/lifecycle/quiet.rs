//! Quiet vnodes, which cost neither work nor traffic.
//!
//! A vnode is *quiet* when every other owner has reported the same durable events, and housekeeping
//! has nothing left to do. A quiet vnode sleeps until the next change, or until records may have
//! expired.
//!
//! A sleeping vnode starts no anti-entropy either. After a write or a restart, the other owner no
//! longer agrees and starts a comparison, whose fingerprint wakes the vnode.

use std::collections::BTreeSet;
use std::ops::Bound;

use crate::node::lifecycle::Vnodes;
use crate::vnode::core::{Limits, Vnode};
use common::time::Time;
use ring::VnodeId;

impl Vnodes {
    /// Returns the serving vnodes that are awake, in id order.
    pub(crate) fn awake(&self) -> impl Iterator<Item = &Vnode> {
        self.awake_from(Bound::Unbounded)
    }

    /// Like [`Self::awake`], but starts at `from`.
    pub(crate) fn awake_from(&self, from: Bound<VnodeId>) -> impl Iterator<Item = &Vnode> {
        self.slots.awake(from)
    }

    /// Visits the awake vnodes, including unreadable vnodes, whose state carries over to their
    /// restart.
    pub(crate) fn visit_awake(&mut self, visit: impl FnMut(&mut Vnode)) {
        self.slots.visit_awake(visit);
    }

    /// Visits the vnodes that may have events which are not on the disk yet. Returns whether any
    /// has such events afterwards.
    pub(crate) fn visit_unsynced(&mut self, visit: fn(&mut Vnode)) -> bool {
        let is_unsynced = |vnode: &Vnode| vnode.owners().durable() != vnode.clock();
        let is_any_unsynced = self.slots.retain_changed(|vnode| {
            visit(vnode);
            is_unsynced(vnode)
        });
        debug_assert!(
            is_any_unsynced || !self.awake().any(is_unsynced),
            "a vnode with new events is marked as changed"
        );
        is_any_unsynced
    }

    /// Puts a quiet vnode to sleep, with alarms for the next sweeps of versions and records.
    pub(crate) fn sleep_if_quiet(&mut self, id: VnodeId, limits: &Limits) {
        if let Some(vnode) = self.get(&id).filter(|vnode| vnode.is_quiet()) {
            let watched = vnode.next_sweep_ms();
            let records = vnode.next_record_sweep(limits);
            self.alarms.extend(watched.map(|at_ms| (at_ms, id)));
            self.record_alarms.extend(records.map(|at| (at, id)));
            self.slots.sleep(id);
        }
    }

    pub(crate) fn wake_all(&mut self) {
        self.slots.wake_all();
    }

    /// Wakes the vnodes whose alarms are due. `passed_ms` has passed by every wall clock.
    pub(crate) fn wake_due(&mut self, now: Time, passed_ms: u64) {
        while let Some(id) =
            pop_due(&mut self.alarms, &passed_ms).or_else(|| pop_due(&mut self.record_alarms, &now))
        {
            self.slots.wake(id);
        }
    }
}

fn pop_due<T: Ord>(alarms: &mut BTreeSet<(T, VnodeId)>, now: &T) -> Option<VnodeId> {
    alarms.first().filter(|(at, _)| at <= now)?;
    alarms.pop_first().map(|(_, id)| id)
}
