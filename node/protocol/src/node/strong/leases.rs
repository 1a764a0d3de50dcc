//! Lease expiry. Steady clocks of different nodes are not comparable, so no deadline is stored.
//!
//! Every renewal gives its contender a new number, and each owner counts the time to live from
//! first **seeing** that number. That is after the client sent the renewal, so no owner ends a
//! lease early. Voters run the timers too, so a takeover does not restart the countdown.
//!
//! The proposer records an expiry as soon as it is due. If there is no proposer, or the proposer
//! has restarted since the renewal, another owner takes over a little later and records the expiry.
//!
//! Expiring values are timed in the same way, with the version in place of the renewal number. A
//! restarted owner counts from the stored time to live, so the proposer periodically stores the
//! remaining time, under the same version.
//!
//! A node that was paused may deliver an acquisition after its release. The record of the release
//! keeps it out for at least 30 minutes. Later, or while the vnode holds two million records, such
//! an acquisition can block the lease for one time to live.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::maintenance::ENTRIES_PER_STEP;
use super::partition::{Next, Owner};
use super::takeover::ATTEMPT;
use crate::base::keys::{RowKey, StrongRow, successor};
use crate::base::messages::Vote;
use crate::base::proposals::{Content, MAX_LEASES, Proposal, is_expiring};
use crate::mutants::mutant;
use crate::node::votes::Halt;
use common::time::Time;
use crdt::OpId;
use wire::{LeaseAction, StrongAction};

/// An owner's timers for the leases and expiring values of a partition.
#[derive(Debug, Default)]
pub(super) struct Leases {
    known: BTreeMap<RowKey, Lease>,
    /// When to check each row of `known` next.
    timers: BTreeSet<(Time, RowKey)>,
    scan: Scan,
    /// The rows whose expiry the proposer should have handled by now.
    overdue: BTreeSet<RowKey>,
}

#[derive(Debug, Default)]
struct Lease {
    sightings: Vec<Sighting>,
    timer: Time,
}

/// The last renewal of a contender that this owner has seen.
#[derive(Debug, Clone, Copy)]
struct Sighting {
    id: OpId,
    renewal: u64,
    /// The stored time to live, first seen by this owner at `since`.
    ttl: Duration,
    since: Time,
    /// The expiry. May precede `since + ttl` if the countdown began with an earlier proposal.
    end: Time,
}

/// The progress of the index scan that finds leases which this process has not seen in a vote.
#[derive(Debug)]
enum Scan {
    /// The scan resumes at this index entry.
    From(Vec<u8>),
    Done,
}

impl Default for Scan {
    fn default() -> Self {
        Self::From(Vec::new())
    }
}

impl Sighting {
    fn expires_at(&self) -> Time {
        mutant!(LeaseNeverExpires => return Time::NEVER);
        self.end
    }

    /// Returns how long after `since` the proposer must record the expiry or, for a long-lived
    /// value, store the remaining time.
    fn period(&self) -> Duration {
        let step = (self.ttl / 10).clamp(SHORTEST_STEP, LONGEST_STEP);
        if self.id == NO_CONTENDER && 2 * step <= self.ttl {
            step
        } else {
            self.ttl
        }
    }

    fn due_at(&self) -> Time {
        mutant!(LeaseNeverExpires => return Time::NEVER);
        self.since.after(self.period()).min(self.end)
    }
}

impl Leases {
    /// Updates a row's timers from its top proposal. A renewal that was seen before keeps its
    /// countdown.
    pub(super) fn observe(&mut self, row: &RowKey, top: &Proposal, now: Time) {
        let before = self.known.remove(row);
        if let Some(before) = &before {
            self.timers.remove(&(before.timer, row.clone()));
        }
        let sighting = |id, renewal, ttl_ms: u64| {
            let ttl = Duration::from_millis(ttl_ms);
            let mut seen = before.iter().flat_map(|before| &before.sightings);
            let seen = seen.find(|sighting| (sighting.id, sighting.renewal) == (id, renewal));
            let unchanged = seen.filter(|seen| seen.ttl == ttl);
            Sighting {
                id,
                renewal,
                ttl,
                since: unchanged.map_or(now, |seen| seen.since),
                end: seen
                    .map_or(Time::NEVER, |seen| seen.end)
                    .min(now.after(ttl)),
            }
        };
        let sightings: Vec<_> = match &top.content {
            Content::Lease(queue) => (queue.0.iter())
                .map(|contender| {
                    let holds = top.version != 0 && queue.first() == Some(contender.id);
                    let longest_ms = if holds { u32::MAX } else { WAITER_TTL_MS };
                    let ttl_ms = contender.ttl_ms.min(longest_ms);
                    sighting(contender.id, contender.renewal, ttl_ms.into())
                })
                .collect(),
            Content::Expiring(_, ttl_ms) => vec![sighting(NO_CONTENDER, top.version, *ttl_ms)],
            Content::None | Content::Value(_) => Vec::new(),
        };
        let due = sightings.iter().map(Sighting::due_at).min();
        if due.is_none_or(|at| now < at) {
            self.overdue.remove(row);
        }
        if let Some(timer) = due {
            self.timers.insert((timer, row.clone()));
            self.known.insert(row.clone(), Lease { sightings, timer });
        }
        debug_assert_eq!(
            self.timers.len(),
            self.known.len(),
            "each lease has one timer"
        );
    }

    /// Carries a value's exact expiry over to its next `version`. The stored time to live is
    /// rounded up, and the error would accumulate over many writes.
    pub(super) fn keep_expiry(&mut self, row: &RowKey, version: u64) {
        let known = self.known.get_mut(row).into_iter();
        for sighting in known.flat_map(|lease| &mut lease.sightings) {
            sighting.renewal = version;
        }
    }

    /// Returns when the proposer must next record an expiry or a remaining time for `row`.
    pub(super) fn next_due(&self, row: &RowKey) -> Time {
        let times = self.sightings(row).map(Sighting::due_at);
        times.min().unwrap_or(Time::NEVER)
    }

    /// Returns the contenders whose time to live has passed.
    pub(super) fn expired(&self, row: &RowKey, now: Time) -> Vec<OpId> {
        let expired = self
            .sightings(row)
            .filter(|sighting| sighting.expires_at() <= now);
        expired.map(|sighting| sighting.id).collect()
    }

    /// Returns when the next contender expires.
    pub(super) fn next_expiry(&self, row: &RowKey) -> Time {
        let expiries = self.sightings(row).map(Sighting::expires_at);
        expiries.min().unwrap_or(Time::NEVER)
    }

    /// Returns when a lease has to be looked at next.
    pub(super) fn next_timer(&self) -> Time {
        self.timers.first().map_or(Time::NEVER, |&(at, _)| at)
    }

    /// Returns true if `row` has a timer.
    pub(super) fn contains(&self, row: &RowKey) -> bool {
        self.known.contains_key(row)
    }

    /// Returns true if `row` already has a timer, or another timer fits within `MAX_LEASES`.
    pub(super) fn has_room_for(&self, row: &RowKey) -> bool {
        self.known.len() < MAX_LEASES || self.known.contains_key(row)
    }

    /// Returns true if this owner should take over to end an expired lease.
    pub(super) fn are_overdue(&self) -> bool {
        !self.overdue.is_empty()
    }

    /// Clears the overdue marks. A lease can become overdue again when its timer next fires.
    pub(super) fn forget_overdue(&mut self) {
        self.overdue.clear();
    }

    /// Restarts the index scan, because a transfer may have brought new rows.
    pub(super) fn rescan(&mut self) {
        self.scan = Scan::default();
    }

    fn sightings(&self, row: &RowKey) -> impl Iterator<Item = &Sighting> {
        self.known
            .get(row)
            .into_iter()
            .flat_map(|lease| &lease.sightings)
    }

    fn postpone(&mut self, row: &RowKey, until: Time) {
        if let Some(lease) = self.known.get_mut(row) {
            self.timers.remove(&(lease.timer, row.clone()));
            self.timers.insert((until, row.clone()));
            lease.timer = until;
        }
        debug_assert_eq!(
            self.timers.len(),
            self.known.len(),
            "each lease has one timer"
        );
    }
}

impl Owner<'_, '_> {
    /// Reads `row` and updates its timers. A row of a dropped bucket counts as empty.
    pub(super) fn observe_lease(&mut self, row: &RowKey) -> Result<(), Halt> {
        let is_dropped = self.vnodes.dropped().has_key(row.as_bytes());
        let top = self.read(|vnode, stage| vnode.strong_rows().top(row, stage))?;
        let proposal = top.filter(|_| !is_dropped).map(|top| top.proposal);
        let now = self.now();
        (self.state.leases).observe(row, &proposal.unwrap_or_default(), now);
        Ok(())
    }

    /// Updates the timers of a vote's row. Skips the read if nothing in the row can expire.
    pub(super) fn observe_vote(&mut self, vote: &Vote) -> Result<(), Halt> {
        let changes = vote.delta.iter().flat_map(|delta| &delta.changes);
        let mut versions = changes.flat_map(|change| change.delta.versions().values());
        let may_expire = match vote.row.strong() {
            Some(StrongRow::Lease) => true,
            Some(StrongRow::Value) => {
                self.state.leases.contains(&vote.row)
                    || versions.any(|version| is_expiring(&version.body))
            }
            Some(StrongRow::Term) | None => false,
        };
        if may_expire {
            self.observe_lease(&vote.row)?;
        }
        Ok(())
    }

    /// Handles the lease timers that have fired. The proposer queues a read, which records the
    /// expiry. Any other owner marks the lease overdue after a grace period, which triggers a
    /// takeover.
    pub(super) fn expire_leases(&mut self, next: &mut Next) -> Result<(), Halt> {
        self.scan_leases(next)?;
        let now = self.now();
        while let Some((at, row)) = self.state.leases.timers.first()
            && *at <= now
        {
            let row = row.clone();
            self.observe_lease(&row)?;
            let is_proposer = self.term()?.is_some();
            let leases = &mut self.state.leases;
            let view = &self.state.view;
            // Followers step in at staggered times, all before a second period is over.
            let turn = |sighting: &Sighting| match is_proposer {
                true => sighting.due_at(),
                false => sighting
                    .due_at()
                    .after(sighting.period() / 4 + view.share_of(sighting.period() / 2)),
            };
            let due = leases.sightings(&row).map(turn).min();
            if let Some(due) = due.filter(|&due| now < due) {
                leases.postpone(&row, due);
            } else if due.is_some() {
                leases.postpone(&row, now.after(ATTEMPT));
                if is_proposer {
                    let read = match row.strong() {
                        Some(StrongRow::Lease) => StrongAction::Lease(LeaseAction::Show),
                        _ => StrongAction::Get,
                    };
                    self.add_maintenance_job(row.prefix(), read);
                } else {
                    leases.overdue.insert(row);
                }
            }
        }
        Ok(())
    }

    /// Reads the overdue leases again: a pull may have brought their renewals.
    pub(super) fn observe_overdue_leases(&mut self) -> Result<(), Halt> {
        let overdue = self.state.leases.overdue.clone();
        overdue.iter().try_for_each(|row| self.observe_lease(row))
    }

    /// Removes the follower's grace period from all timers, after this node has become the
    /// proposer.
    pub(super) fn hurry_leases(&mut self) {
        let leases = &mut self.state.leases;
        leases.forget_overdue();
        let rows: Vec<RowKey> = leases.known.keys().cloned().collect();
        for row in rows {
            let due = leases.next_due(&row);
            leases.postpone(&row, due);
        }
    }

    fn scan_leases(&mut self, next: &mut Next) -> Result<(), Halt> {
        if !self.is_ready() {
            self.state.leases.rescan();
            next.wake(self.now().after(Duration::from_millis(500)));
        } else if let Scan::From(from) = &self.state.leases.scan {
            let entries = self.next_index_entries(&from.clone(), ENTRIES_PER_STEP)?;
            for entry in &entries {
                let row = self.row_of_entry(entry)?;
                self.observe_lease(&row)?;
            }
            let last = entries.last().filter(|_| entries.len() == ENTRIES_PER_STEP);
            self.state.leases.scan = last.map_or(Scan::Done, |last| Scan::From(successor(last)));
            if last.is_some() {
                next.wake(self.now().after(Duration::from_millis(1)));
            }
        }
        Ok(())
    }
}

/// Bounds on the interval at which a value's remaining time to live is stored.
const SHORTEST_STEP: Duration = Duration::from_secs(5);
/// Costs a long-lived value one write an hour. A restart loses the time counted since the last
/// write, so a longer step would delay the expiry by more.
const LONGEST_STEP: Duration = Duration::from_secs(3_600);

/// How long a waiter keeps its place without renewing. Clients renew at least every 3 seconds.
const WAITER_TTL_MS: u32 = 8_000;

/// Stands for the contender in the sighting of a value.
const NO_CONTENDER: OpId = OpId {
    client: 0,
    sequence: 0,
};
