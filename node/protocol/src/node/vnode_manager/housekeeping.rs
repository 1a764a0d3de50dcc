//! Housekeeping: trims logs and removes expired data, in the vnodes that are awake.
//!
//! ```text
//!   a round     every 500 ms; every 20 ms while some vnode has more to do than one round takes
//!   a step      2 ms after the last one; it ends after 64 entries, so that no write waits long
//!   the end     damaged vnodes, the cap, unreadable hints; more expired versions, if any
//!
//!   a sweep     every 500 ms: removes expired versions from the next rows, finds damage, folds
//! ```
//!
//! While clients write, each job reads an eighth as much at a time, and a sweep comes every 62 ms,
//! unless the node transfers a vnode.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use crate::base::disk_space::Allowance;
use crate::base::storage::SourceError;
use crate::node::batch::Batch;
use crate::node::replication::{VnodeManagerConfig, log_rights};
use crate::node::vnode_manager::VnodeManager;
use crate::node::watches::ScopeSearches;
use crate::vnode::core::{Limits, OVERFLOW_BYTES, Round, Vnode};
use common::time::Time;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// How far housekeeping has come.
#[derive(Debug, Default)]
pub(super) struct Housekeeping {
    /// When the next step is due.
    next: Time,
    /// The last vnode of the previous step; `None` between two rounds.
    last: Option<VnodeId>,
    /// Some vnode has more to do than one round takes.
    has_more: bool,
    /// When to sweep further.
    next_sweep: Time,
    /// The sweep continues in small parts.
    is_in_parts: bool,
    /// The vnode that was searched last for expired versions.
    expired_in: Option<VnodeId>,
    /// Like `expired_in`, for the additional search in watched vnodes.
    searched_in: Option<VnodeId>,
    /// The last search removed expired versions, so search again without waiting for a sweep.
    is_expiring: bool,
    /// Keys whose lifetimes end before this time have been prefetched.
    read_until_ms: u64,
    allowance: Allowance,
}

impl Housekeeping {
    /// Returns when to continue, if ticks for other reasons would come too late.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let round = (self.has_more || self.last.is_some()).then_some(self.next);
        let sweep = self.is_in_parts.then_some(self.next_sweep);
        round.into_iter().chain(sweep).min()
    }

    /// Schedules the next step of the sweep, at `parts` steps per round.
    fn end_sweep(&mut self, now: Time, parts: u32) {
        self.next_sweep = now.after(ROUND / parts);
        self.is_in_parts = parts > 1;
    }

    /// Postpones all housekeeping by a round, because the disk is full.
    fn wait(&mut self, now: Time) {
        self.next = now.after(ROUND);
        self.end_sweep(now, 1);
    }

    /// Begins a step. Returns the lower bound of the vnodes left in this round.
    fn begin_step(&mut self) -> Bound<VnodeId> {
        match self.last.take() {
            Some(last) => Bound::Excluded(last),
            None => {
                self.has_more = false;
                Bound::Unbounded
            }
        }
    }

    /// Ends a step. The round will continue after the vnode `last`.
    fn end_step(&mut self, now: Time, last: VnodeId) {
        self.last = Some(last);
        self.next = now.after(NEXT_STEP);
    }

    fn end_round(&mut self, now: Time) {
        debug_assert!(self.last.is_none(), "a round ends after its last vnode");
        let pause = if self.has_more { BUSY_ROUND } else { ROUND };
        self.next = now.after(pause);
    }
}

impl VnodeManager {
    /// Records the measured free disk space, and renews housekeeping's write allowance.
    pub fn handle_free(&mut self, bytes: u64) {
        self.free_bytes = bytes;
        self.housekeeping.allowance = Allowance::of(bytes, self.shard().count());
    }

    /// Returns the measured free bytes, less as many as have been fetched into the reserve. Reads
    /// are judged by this number, so they use at most half of the space that they found. Each shard
    /// assumes that the others have fetched as much.
    pub fn free_for_reads(&self) -> u64 {
        let shards = self.shard().count() as u64;
        let fetched = self.vnodes.fetched_bytes.saturating_mul(shards);
        self.free_bytes.saturating_sub(fetched)
    }

    /// Sets whether reads and catch-ups may fetch rows into the reserve of a nearly full disk.
    pub fn set_room_for_reads(&mut self, has_room: bool) {
        self.vnodes.conditions.has_room_for_reads = has_room;
    }

    /// Takes the next step of housekeeping, if it is due and the disk has room for it.
    pub(super) fn keep_house(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        let mut config = self.pace.background(&self.config, batch.now.time);
        let limits = &mut config.limits;
        limits.rows_at_once = self.housekeeping.allowance.rows(limits.rows_at_once);
        if !self.vnodes.conditions.room.takes_writes() || limits.rows_at_once == 0 {
            self.housekeeping.wait(batch.now.time);
            return Ok(());
        }
        let before = batch.stage.bytes();
        self.take_step(&config, batch)?;
        let written = batch.stage.bytes().saturating_sub(before);
        self.housekeeping.allowance.spend(written);
        Ok(())
    }

    fn take_step(
        &mut self,
        config: &VnodeManagerConfig,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let now = batch.now.time;
        if self.housekeeping.next_sweep <= now {
            self.housekeeping
                .end_sweep(now, self.pace.parts_per_round(now));
            self.update_bookmarks(batch);
            self.remove_expired(&config.limits, batch)?;
            self.surveyor().drive(&config.limits, batch)?;
            self.vnodes.verify(config.verify_rows, batch)?;
            let next = self.vnodes.next_to_verify(config.verify_rows);
            batch.read_ahead.extend(next);
            self.read_ending_keys_ahead(batch);
        }
        if now < self.housekeeping.next {
            return Ok(());
        }
        if let Some(last) = self.clean_vnodes(&config.limits, batch)? {
            self.housekeeping.end_step(now, last);
            return Ok(());
        }
        // All awake vnodes have been cleaned. The remaining jobs run once per round.
        if self.housekeeping.is_expiring {
            self.remove_expired(&config.limits, batch)?;
            self.housekeeping.has_more |= self.housekeeping.is_expiring;
        }
        let searches = &mut self.watches.searches;
        self.housekeeping.has_more |=
            searches.step(&mut self.vnodes, config.limits.rows_at_once, batch)?;
        let most = config.limits.rows_at_once / 2;
        self.housekeeping.has_more |= self.vnodes.repair_damaged(most, batch);
        self.housekeeping.has_more |= self.vnodes.maintain_bucket_indexes(&config.limits, batch)?;
        self.housekeeping.has_more |= self
            .vnodes
            .maintain_field_indexes(config.limits.rows_at_once, batch)?;
        self.cap_deferred_records(now);
        self.keep_records_for_absent_nodes(now);
        self.cap_journals(batch);
        self.cap_overflows();
        self.housekeeping.has_more |= self.cap_logs(now);
        self.housekeeping.end_round(now);
        self.stand_in().retry_hints(batch);
        Ok(())
    }

    /// Cleans the vnodes left in this round. Returns the last vnode cleaned if the step ends early.
    fn clean_vnodes(
        &mut self,
        limits: &Limits,
        batch: &mut Batch<'_>,
    ) -> Result<Option<VnodeId>, SourceError> {
        let hlc = self.hlc.stamp(batch.now.wall_ms);
        let passed_ms = self.hlc.passed_ms();
        let is_responsive = |peer: &NodeId| self.rights_queue.is_responsive(*peer, &self.peers);
        let reachable: BTreeSet<NodeId> = self.peers.reachable().filter(is_responsive).collect();
        let mut made = Vec::new();
        let conditions = self.vnodes.conditions.clone();
        let mut entries = 0;
        let mut last = None;
        // Scale the step with the batch: a large batch logs more events, and takes longer anyway.
        let most = STEP_ENTRIES.max(2 * self.pending.len());
        let left = self.housekeeping.begin_step();
        let now = batch.now.time;
        let is_any_absent = self.peers.is_any_absent();
        self.vnodes.wake_due(now, passed_ms);
        // Each vnode counts as an entry, so a step never visits more than `most` vnodes.
        let ids = self.vnodes.awake_from(left).take(most).map(Vnode::id);
        for id in ids.collect::<Vec<_>>() {
            let round = Round {
                hlc,
                now,
                passed_ms,
                reports: &self.reports,
                limits,
                conditions: &conditions,
                // Rights collected for a waiting spend must not be given away again.
                takers: (!self.rights_queue.is_waiting_in(id)).then_some(&reachable),
            };
            let absence = is_any_absent
                .then(|| (self.peers).absence_among(&self.vnodes.other_owners(id), batch.now));
            let cleaned =
                self.vnodes
                    .change(id, &self.config.limits, batch, |vnode, _, stage| {
                        vnode.set_absence(absence.flatten());
                        vnode.clean(&round, stage)
                    })?;
            // Visiting a vnode costs about as much as trimming an entry, even with an empty log.
            let cleaned = cleaned.unwrap_or_default();
            entries += 1 + cleaned.entries + cleaned.made.len();
            if cleaned.is_marked {
                batch.barrier = batch.barrier.max(Durability::Wal);
            }
            self.freed_records += cleaned.freed_records as u64;
            self.housekeeping.has_more |= cleaned.has_more;
            if cleaned.is_changed() {
                batch.touched.push(id);
                made.push((id, cleaned.made, cleaned.cancellations));
            }
            entries += self.sweep_owed_rows(id, limits, batch)?;
            if self.vnodes.get(&id).is_some_and(Vnode::copies_journals) {
                self.watches.copy_soon(id);
            }
            self.vnodes.sleep_if_quiet(id, limits);
            if entries >= most {
                last = Some(id);
                break;
            }
        }
        for (id, changes, cancellations) in made {
            self.replication().announce(id, &cancellations, batch);
            log_rights(&changes, batch);
            self.replication().spread(id, &changes, batch);
        }
        Ok(last)
    }

    /// Lets the sweep of a vnode catch up with the writes. Returns the cost in rows.
    fn sweep_owed_rows(
        &mut self,
        id: VnodeId,
        limits: &Limits,
        batch: &mut Batch<'_>,
    ) -> Result<usize, SourceError> {
        let owed = self.vnodes.get(&id).map_or(0, Vnode::rows_owed_to_sweep);
        if owed < limits.rows_at_once || !self.vnodes.takes_growth() {
            return Ok(0);
        }
        self.housekeeping.has_more = true;
        // Smaller steps for the sake of clients would let these clients outrun the sweep.
        let rows_at_once = owed.min(self.config.limits.rows_at_once);
        let limits = Limits {
            rows_at_once,
            ..limits.clone()
        };
        self.remove_expired_in(id, &limits, batch)
    }

    /// Removes expired versions from the next rows. Watched vnodes get an additional budget.
    fn remove_expired(
        &mut self,
        limits: &Limits,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        self.housekeeping.is_expiring = false;
        let next = self.in_turn(Vnode::may_expire, self.housekeeping.expired_in);
        let mut rows = 0;
        for (index, &id) in next.iter().enumerate() {
            self.housekeeping.expired_in = Some(id);
            rows += self
                .remove_expired_in(id, limits, batch)?
                .max(ROWS_PER_SEEK);
            if 2 * rows >= limits.rows_at_once {
                let following = self.vnodes.get(&next[(index + 1) % next.len()]);
                (batch.read_ahead).extend(following.map(|vnode| vnode.next_to_sweep(limits)));
                break;
            }
        }
        let searching = self.in_turn(Vnode::may_expire_unnoticed, self.housekeeping.searched_in);
        if searching.is_empty() {
            self.watches.searches = ScopeSearches::default();
        }
        for id in searching {
            if rows >= 2 * limits.rows_at_once {
                break;
            }
            self.housekeeping.searched_in = Some(id);
            let swept = self.remove_expired_in(id, limits, batch)?;
            self.watches.searches.handle_swept(swept);
            rows += swept.max(ROWS_PER_SEEK);
        }
        Ok(())
    }

    /// Keeps the overflows of all vnodes within their common limit. The entries that are due last
    /// go first, because a search has the most time to find them again.
    fn cap_overflows(&mut self) {
        let sizes = self.vnodes.values().map(|vnode| vnode.overflow().bytes());
        let mut excess = sizes.sum::<usize>().saturating_sub(OVERFLOW_BYTES);
        while excess > 0
            && let Some(latest) = (self.vnodes.values())
                .max_by_key(|vnode| vnode.overflow().last_ms())
                .map(Vnode::id)
            && let Some(vnode) = self.vnodes.get_mut(&latest)
        {
            excess = excess.saturating_sub(vnode.cut_overflow(excess.min(CUT_BYTES)));
        }
    }

    /// Prefetches, once each, the keys whose lifetimes end soon.
    fn read_ending_keys_ahead(&mut self, batch: &mut Batch<'_>) {
        let until_ms = self.hlc.passed_ms().saturating_add(READ_AHEAD_MS);
        let from_ms = std::mem::replace(&mut self.housekeeping.read_until_ms, until_ms);
        for vnode in self.vnodes.values() {
            batch
                .read_ahead
                .extend(vnode.ending_keys(from_ms..until_ms));
        }
    }

    /// Returns the wanted vnodes in round-robin order, starting after `last`.
    fn in_turn(&self, is_wanted: fn(&Vnode) -> bool, last: Option<VnodeId>) -> Vec<VnodeId> {
        let wanted = self.vnodes.values().filter(|vnode| is_wanted(vnode));
        let mut ids: Vec<VnodeId> = wanted.map(Vnode::id).collect();
        ids.sort_unstable_by_key(|&id| (Some(id) <= last, id));
        ids
    }

    /// Runs a step of the sweep in a vnode. Returns the step's cost in rows.
    fn remove_expired_in(
        &mut self,
        id: VnodeId,
        limits: &Limits,
        batch: &mut Batch<'_>,
    ) -> Result<usize, SourceError> {
        let now_ms = self.hlc.passed_ms();
        let vnode = self.vnodes.get_mut(&id);
        let removed = vnode.map_or(Ok(0), |vnode| {
            vnode.sweep_expired(now_ms, limits, &mut batch.stage)
        });
        if self
            .vnodes
            .checked(id, removed)?
            .is_ok_and(|removed| removed > 0)
        {
            self.housekeeping.is_expiring = true;
            batch.touched.push(id);
        }
        let Some(ended) = self
            .vnodes
            .get(&id)
            .filter(|vnode| vnode.swept_token().is_none())
        else {
            // The step has used up its budget of rows or bytes.
            return Ok(limits.rows_at_once);
        };
        self.passes.swept.insert(id, batch.now.time);
        Ok(ended.rows_swept())
    }
}

/// The time between two rounds.
const ROUND: Duration = Duration::from_millis(500);
/// The time between rounds during a backlog: logs must be trimmed as fast as clients write.
const BUSY_ROUND: Duration = Duration::from_millis(20);
/// The time between two steps of a round, in which requests are served.
const NEXT_STEP: Duration = Duration::from_millis(2);
/// A step ends after the vnode that reaches this many entries: about half a millisecond.
const STEP_ENTRIES: usize = 64;
/// How long before the end of its lifetime a key is prefetched.
const READ_AHEAD_MS: u64 = 2_000;
/// How much of one overflow is dropped before the vnodes are compared again.
const CUT_BYTES: usize = 16 << 10;
/// The cost of starting the sweep of a vnode, in row reads.
const ROWS_PER_SEEK: usize = 16;

#[cfg(test)]
mod tests {
    use std::ops::Bound;
    use std::time::Duration;

    use super::{Housekeeping, Time};
    use ring::{PartitionId, ReplicaCount, VnodeId};

    fn at(ms: u64) -> Time {
        Time::at(Duration::from_millis(ms))
    }

    #[test]
    fn a_round_resumes_after_the_last_vnode_of_a_step() {
        let last = VnodeId {
            n: ReplicaCount::DEFAULT,
            partition: PartitionId(7),
        };
        let mut housekeeping = Housekeeping::default();
        assert_eq!(housekeeping.begin_step(), Bound::Unbounded);
        housekeeping.end_step(at(100), last);
        assert_eq!(housekeeping.poll_timeout(), Some(at(102)));
        assert_eq!(housekeeping.begin_step(), Bound::Excluded(last));
        housekeeping.end_round(at(102));
        assert_eq!(housekeeping.next, at(602));
        assert_eq!(housekeeping.begin_step(), Bound::Unbounded);
    }

    #[test]
    fn the_next_round_comes_sooner_while_there_is_more_to_do() {
        let mut housekeeping = Housekeeping::default();
        housekeeping.begin_step();
        housekeeping.has_more = true;
        housekeeping.end_round(at(0));
        assert_eq!(housekeeping.poll_timeout(), Some(at(20)));
        housekeeping.begin_step();
        housekeeping.end_round(at(20));
        assert_eq!(housekeeping.poll_timeout(), None, "other ticks do");
    }

    #[test]
    fn a_sweep_in_parts_sets_a_timer_for_each_part() {
        let mut housekeeping = Housekeeping::default();
        housekeeping.end_sweep(at(0), 8);
        assert!(
            housekeeping
                .poll_timeout()
                .is_some_and(|next| next < at(63))
        );
        housekeeping.end_sweep(at(62), 1);
        assert_eq!(housekeeping.poll_timeout(), None, "other ticks do");
        assert_eq!(housekeeping.next_sweep, at(562));
    }

    #[test]
    fn a_full_disk_postpones_unfinished_work_by_a_round() {
        let mut housekeeping = Housekeeping::default();
        housekeeping.begin_step();
        housekeeping.has_more = true;
        housekeeping.end_sweep(at(0), 8);
        housekeeping.wait(at(100));
        assert_eq!(housekeeping.poll_timeout(), Some(at(600)));
    }
}
