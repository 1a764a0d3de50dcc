//! Quiet vnodes, which cost neither work nor traffic.
//!
//! A vnode is *quiet* when every other owner has said that it holds the same events durably, and
//! housekeeping has nothing left to do. It then sleeps until something changes it, or its records
//! may have expired.
//!
//! It does not ask the other owners for news either, because they do not agree with it any more
//! after a write or a restart. So they ask, and their fingerprints wake it.

use std::collections::BTreeSet;
use std::ops::Bound;

use crate::node::lifecycle::Vnodes;
use crate::partition::vnode::{Limits, Vnode};
use common::time::Time;
use ring::VnodeId;

impl Vnodes {
    /// Returns the vnodes that serve and may not be quiet, in the order of their ids.
    pub(crate) fn awake(&self) -> impl Iterator<Item = &Vnode> {
        self.awake_from(Bound::Unbounded)
    }

    /// Returns those of them from one on.
    pub(crate) fn awake_from(&self, from: Bound<VnodeId>) -> impl Iterator<Item = &Vnode> {
        self.slots.awake(from)
    }

    /// Visits the same, and those that are out of use: they continue from where they are when they
    /// restart.
    pub(crate) fn visit_awake(&mut self, visit: impl FnMut(&mut Vnode)) {
        self.slots.visit_awake(visit);
    }

    /// Lets a vnode sleep if it is quiet.
    pub(crate) fn sleep_if_quiet(&mut self, id: VnodeId, limits: &Limits) {
        if let Some(vnode) = self.get(&id).filter(|vnode| vnode.is_quiet()) {
            let watched = vnode.next_sweep_ms();
            let records = vnode.next_record_sweep(limits);
            self.alarms.extend(watched.map(|at_ms| (at_ms, id)));
            self.record_alarms.extend(records.map(|at| (at, id)));
            self.slots.sleep(id);
        }
    }

    /// Wakes all vnodes.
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
