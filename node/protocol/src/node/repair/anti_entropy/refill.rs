//! Measures the progress of the vnodes that copy their data from other owners.
//!
//! A refill first fetches the missed writes, and has no estimate until then. The rate and the
//! estimate are averages over 15 seconds. Records follow the rows of a vnode, and do not count as
//! rows.

use std::collections::VecDeque;
use std::time::Duration;

use crate::node::lifecycle::Vnodes;
use crate::vnode::core::Vnode;
use common::time::Time;
use wire::Refill;

/// Counts the rows that a shard has received in its current refill, and their rate.
#[derive(Debug, Default)]
pub(crate) struct RefillMeter {
    total: Sample,
    /// The totals of the last seconds. Empty between two refills.
    samples: VecDeque<Sample>,
    next_sample: Time,
    /// When the current wait for rows began; `None` if rows have just arrived or none are due.
    waits_since: Option<Time>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Sample {
    at: Time,
    rows: u64,
    /// See [`Refill::PARTS_PER_VNODE`].
    parts: u64,
}

impl RefillMeter {
    /// Counts received rows. `parts` is the share of their vnode that the rows cover.
    pub(super) fn advance(&mut self, now: Time, rows: usize, parts: u64) {
        self.total.at = now;
        if self.samples.is_empty() {
            self.samples.push_back(self.total);
        }
        self.total.rows += rows as u64;
        self.total.parts += parts;
        self.waits_since = None;
    }

    /// Takes a sample once a second.
    pub(crate) fn handle_tick(&mut self, now: Time, vnodes: &Vnodes) {
        if now < self.next_sample {
            return;
        }
        if refilling(vnodes).any(|vnode| !is_paused(vnode, vnodes)) {
            self.waits_since.get_or_insert(now);
        } else {
            self.waits_since = None;
        }
        // A refill goes on across the short breaks between the steps of a ring change.
        if refilling(vnodes).next().is_none() && now.since(self.total.at) > WINDOW {
            *self = Self::default();
        } else if !self.samples.is_empty() {
            self.samples.retain(|sample| now.since(sample.at) <= WINDOW);
            self.samples.push_back(Sample {
                at: now,
                ..self.total
            });
        }
        self.next_sample = now.after(Duration::from_secs(1));
    }

    /// Returns the progress; `None` if no vnode is being refilled.
    pub(crate) fn report(&self, now: Time, vnodes: &Vnodes) -> Option<Refill> {
        refilling(vnodes).next()?;
        let oldest = self.samples.front().unwrap_or(&self.total);
        debug_assert!(
            oldest.rows <= self.total.rows && oldest.parts <= self.total.parts,
            "the totals only grow during a refill"
        );
        let elapsed_ms = now.since(oldest.at).as_millis().max(1_000);
        let per_second =
            |count: u64| u64::try_from(u128::from(count) * 1_000 / elapsed_ms).unwrap_or(u64::MAX);
        Some(Refill {
            vnodes: refilling(vnodes).count() as u64,
            rows: self.total.rows,
            rows_per_second: per_second(self.total.rows - oldest.rows),
            parts_left: refilling(vnodes).map(Vnode::parts_to_sync).sum(),
            parts_per_second: per_second(self.total.parts - oldest.parts),
            stalled_seconds: self
                .waits_since
                .map_or(0, |since| now.since(since).as_secs()),
            is_paused: refilling(vnodes).all(|vnode| is_paused(vnode, vnodes)),
        })
    }
}

/// Returns the vnodes that are in a full sync, or that pull a long backlog.
fn refilling(vnodes: &Vnodes) -> impl Iterator<Item = &Vnode> {
    vnodes.awake().filter(|vnode| {
        vnode.full_sync().is_under_way() || vnode.peers().any(|(_, view)| view.has_backlog())
    })
}

fn is_paused(vnode: &Vnode, vnodes: &Vnodes) -> bool {
    vnodes.conditions.policies.is_ring_paused && vnodes.topology.is_receiving(vnode)
}

/// Rates are averages over this time.
const WINDOW: Duration = Duration::from_secs(15);
