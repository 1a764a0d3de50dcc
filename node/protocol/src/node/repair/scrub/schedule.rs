//! Which vnode is compared next, and when.
//!
//! Vnodes are compared continuously in id order, slowly enough that clients do not notice: a range
//! of rows every second, and a pause after a tiny vnode. At an operator's request, all vnodes are
//! compared right away, with only a short pause between ranges.

use std::collections::BTreeMap;
use std::time::Duration;

use common::time::Time;
use ring::VnodeId;

/// Which vnode is compared next, and when.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// When the next range is compared.
    pub(super) next: Time,
    /// The vnode that was compared last.
    pub(super) last: Option<VnodeId>,
    /// The vnode at which an earlier process has stopped.
    pub(super) interrupted: Option<VnodeId>,
    /// The vnodes that an operator wants compared without pauses, each with the time of the
    /// request.
    requested: BTreeMap<VnodeId, Time>,
}

impl Schedule {
    /// Schedules a comparison of `vnodes` as soon as possible, replacing any earlier request.
    pub(super) fn request(&mut self, vnodes: impl Iterator<Item = VnodeId>, now: Time) {
        self.requested = vnodes.map(|id| (id, now)).collect();
        self.next = self.next.min(now);
    }

    /// Returns true if an operator is waiting for the comparison of this vnode.
    pub(super) fn is_requested(&self, id: VnodeId) -> bool {
        self.requested.contains_key(&id)
    }

    /// Removes the operator's request for this vnode.
    pub(super) fn give_up(&mut self, id: VnodeId) {
        self.requested.remove(&id);
    }

    /// Chooses the next ready vnode round-robin, requested vnodes first. `vnodes` must be sorted.
    pub(super) fn choose(
        &mut self,
        vnodes: &[VnodeId],
        is_ready: impl Fn(VnodeId) -> bool,
    ) -> Option<VnodeId> {
        let at =
            vnodes.partition_point(|id| Some(*id) <= self.last || Some(*id) < self.interrupted);
        let (before, behind) = vnodes.split_at(at);
        let in_order = behind.iter().chain(before).copied();
        let requested = in_order.clone().filter(|id| self.is_requested(*id));
        let chosen = requested.chain(in_order).find(|&id| is_ready(id))?;
        self.last = Some(chosen);
        self.interrupted = None;
        Some(chosen)
    }

    /// Notes that a whole vnode has been compared. An operator's request made after `began` stays
    /// open, so the vnode is compared again.
    pub(super) fn end(&mut self, id: VnodeId, began: Time, now: Time, pause: Duration) {
        match self.requested.get(&id) {
            Some(&since) if since <= began => self.give_up(id),
            Some(_) => {}
            None => self.next = self.next.max(began.after(pause)).max(now),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Schedule, Time, VnodeId};
    use ring::{PartitionId, ReplicaCount};

    const PAUSE: Duration = Duration::from_secs(5);

    fn at(seconds: u64) -> Time {
        Time::at(Duration::from_secs(seconds))
    }

    fn vnodes() -> [VnodeId; 3] {
        [0, 1, 2].map(|partition| VnodeId {
            n: ReplicaCount::DEFAULT,
            partition: PartitionId(partition),
        })
    }

    #[test]
    fn vnodes_are_compared_in_order_and_from_the_first_one_again() {
        let mut schedule = Schedule::default();
        let vnodes = vnodes();
        let order = [0; 4].map(|_| schedule.choose(&vnodes, |_| true));
        let [first, second, third] = vnodes.map(Some);
        assert_eq!(order, [first, second, third, first]);
        let ready = schedule.choose(&vnodes, |id| Some(id) == first);
        assert_eq!(ready, first, "the others cannot be compared now");
        assert_eq!(schedule.choose(&vnodes, |_| false), None);
    }

    #[test]
    fn a_requested_vnode_comes_first_and_without_a_pause() {
        let mut schedule = Schedule::default();
        let vnodes = vnodes();
        schedule.request([vnodes[2]].into_iter(), at(1));
        assert_eq!(schedule.choose(&vnodes, |_| true), Some(vnodes[2]));
        schedule.end(vnodes[2], at(1), at(2), PAUSE);
        assert!(schedule.next <= at(2) && !schedule.is_requested(vnodes[2]));
        schedule.end(vnodes[0], at(2), at(3), PAUSE);
        assert_eq!(schedule.next, at(7));
    }

    #[test]
    fn a_comparison_that_began_before_the_request_does_not_answer_it() {
        let mut schedule = Schedule::default();
        let vnodes = vnodes();
        schedule.request(vnodes.into_iter(), at(2));
        schedule.end(vnodes[0], at(1), at(3), PAUSE);
        assert!(schedule.is_requested(vnodes[0]));
    }
}
