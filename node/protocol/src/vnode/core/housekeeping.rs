//! The background jobs of a vnode. Each job reports its work as a `Cleaned`, and has an idle check
//! that decides whether the vnode may sleep.

use std::collections::BTreeSet;

use crate::base::messages::Change;
use crate::base::storage::{SourceError, Stage};
use crate::vnode::core::{Conditions, Limits, Vnode};
use crate::vnode::retries::{FinishedReports, RECORDS_PER_SWEEP};
use common::time::Time;
use crdt::Hlc;
use crdt::kinds::Leaf;
use ring::NodeId;

/// The inputs for a round of housekeeping.
pub(crate) struct Round<'a> {
    /// The timestamp for new events.
    pub(crate) hlc: Hlc,
    pub(crate) now: Time,
    /// A time that has passed on every wall clock.
    pub(crate) passed_ms: u64,
    pub(crate) reports: &'a FinishedReports,
    pub(crate) limits: &'a Limits,
    pub(crate) conditions: &'a Conditions,
    /// The owners to which rights may be given. `None` if the vnode must keep its rights.
    pub(crate) takers: Option<&'a BTreeSet<NodeId>>,
}

/// The result of a job, or the sum over all jobs of a round.
#[derive(Default)]
pub(crate) struct Cleaned {
    /// An estimate of the entries processed, not counting the new events.
    pub(crate) entries: usize,
    /// The vnode has changed other than by new events.
    is_changed: bool,
    /// The next round should come soon.
    pub(crate) has_more: bool,
    /// The vnode has marked itself as catching up.
    pub(crate) is_marked: bool,
    pub(crate) freed_records: usize,
    /// The new events, except for `cancellations`.
    pub(crate) made: Vec<Change>,
    /// The new events that cancel duplicate increments.
    pub(crate) cancellations: Vec<Change>,
}

type JobResult = Result<Cleaned, SourceError>;

struct Job {
    run: fn(&mut Vnode, &Round<'_>, &mut Stage<'_>) -> JobResult,
    /// Returns true if the job has no work until the vnode changes or its alarm fires.
    is_idle: fn(&Vnode) -> bool,
}

/// The jobs, in running order. The sweep for expired versions is scheduled separately.
const JOBS: &[Job] = &[
    Job {
        run: cancel_duplicates,
        is_idle: |vnode| vnode.state.records.is_idle(),
    },
    Job {
        run: purge_cleared,
        is_idle: |vnode| vnode.clears().is_empty(),
    },
    Job {
        run: trim_log,
        is_idle: |vnode| *vnode.state.log.unlogged() == vnode.state.clock,
    },
    Job {
        run: cut_log,
        is_idle: |vnode| vnode.cuts.are_over(),
    },
    Job {
        run: update_archives,
        is_idle: |_| true,
    },
    Job {
        run: requeue_overflow,
        is_idle: |_| true,
    },
    Job {
        run: expire_journals,
        is_idle: |vnode| !vnode.copies_journals(),
    },
    Job {
        run: remove_outlasting,
        is_idle: |vnode| vnode.state.rows.contested.is_empty(),
    },
    Job {
        run: sweep_lifetimes,
        is_idle: |vnode| vnode.state.rows.lifetimes.is_idle(),
    },
    Job {
        run: sweep_records,
        is_idle: |_| true,
    },
    Job {
        run: mark_catching_up,
        is_idle: |vnode| vnode.state.owners.catch_up().is_over(),
    },
    Job {
        run: settle_rows,
        is_idle: |vnode| vnode.full_sync.is_over(&vnode.state.clock),
    },
    Job {
        run: resolve_missing_causes,
        is_idle: |vnode| vnode.missing_causes.is_empty(),
    },
    Job {
        run: update_summary,
        is_idle: |_| true,
    },
    Job {
        run: even_out_rights,
        is_idle: |vnode| !vnode.state.has_uneven_rights(),
    },
];

impl Vnode {
    /// Runs each job once.
    pub(crate) fn clean(&mut self, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
        let mut all = Cleaned::default();
        for job in JOBS {
            all.add((job.run)(self, round, stage)?);
        }
        all.is_changed |= self.has_new_archives();
        Ok(all)
    }

    /// Returns true if the vnode may sleep: all events are durable, all other owners agree, and
    /// every job is idle.
    pub(crate) fn is_quiet(&self) -> bool {
        *self.state.owners.durable() == self.state.clock
            && self.peers().all(|(peer, _)| self.agrees_with(peer))
            && JOBS.iter().all(|job| (job.is_idle)(self))
    }
}

impl Cleaned {
    /// Returns whether the rows or the clock of the vnode have changed.
    pub(crate) fn is_changed(&self) -> bool {
        self.is_changed || !self.made.is_empty() || !self.cancellations.is_empty()
    }

    fn of_events(made: Vec<Change>) -> Self {
        Self {
            made,
            ..Self::default()
        }
    }

    fn of_changed(entries: usize) -> Self {
        Self {
            entries,
            is_changed: entries > 0,
            ..Self::default()
        }
    }

    fn add(&mut self, other: Self) {
        self.entries += other.entries;
        self.is_changed |= other.is_changed;
        self.has_more |= other.has_more;
        self.is_marked |= other.is_marked;
        self.freed_records += other.freed_records;
        self.made.extend(other.made);
        self.cancellations.extend(other.cancellations);
    }
}

fn cancel_duplicates(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    let undone = vnode.cancel_duplicates(round.hlc, stage)?.into_iter();
    let (cancellations, made) = undone.partition(|change| change.event.row.leaf() == Leaf::Share);
    Ok(Cleaned {
        cancellations,
        ..Cleaned::of_events(made)
    })
}

fn purge_cleared(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    let purged = vnode
        .purger()
        .purge_cleared(round.hlc, round.limits, stage)?;
    Ok(Cleaned {
        entries: purged.rows,
        is_changed: purged.is_changed,
        has_more: purged.has_more,
        ..Cleaned::of_events(purged.own_changes)
    })
}

fn trim_log(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    if !vnode.trimmer().is_trim_due() {
        return Ok(Cleaned::default());
    }
    let freed_records = vnode.forget_finished(round.reports);
    let deferred = vnode.deferred_records();
    let ranges = vnode.trimmer().trim_ranges(round.limits, stage)?;
    let trimmed = vnode.trim(round.hlc, round.limits, stage)?;
    // After an owner's absence, every operation needs its record stored. If those did not count,
    // one step would store the records of many vnodes while all writes wait.
    let stored_records = deferred.saturating_sub(vnode.deferred_records());
    Ok(Cleaned {
        entries: ranges + trimmed.entries + stored_records,
        has_more: trimmed.has_more,
        freed_records,
        made: trimmed.own_changes,
        ..Cleaned::of_changed(ranges + trimmed.entries)
    })
}

fn cut_log(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    let cut = vnode.log_cutter().cut_log(round.limits, stage)?;
    Ok(Cleaned {
        has_more: cut > 0,
        ..Cleaned::of_changed(cut)
    })
}

fn update_archives(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    let made = vnode.update_archives(round.hlc, round.limits, stage)?;
    Ok(Cleaned::of_events(made.into_iter().collect()))
}

fn requeue_overflow(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    let entries = vnode.requeue_overflow(round.passed_ms, round.limits, stage)?;
    let is_due = (vnode.overflow().first_ms()).is_some_and(|at_ms| at_ms <= round.passed_ms);
    Ok(Cleaned {
        entries,
        // An incomplete vnode closes no lifetimes, so quick rounds would only read them again.
        has_more: is_due && vnode.may_be_compared(),
        ..Cleaned::default()
    })
}

fn expire_journals(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    let mut writer = vnode.journal_writer();
    let mut made = writer.remove_expired_watched(round.hlc, round.passed_ms, stage)?;
    made.extend(writer.expire_journals(round.hlc, round.passed_ms, stage)?);
    Ok(Cleaned::of_events(made))
}

fn remove_outlasting(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    let made =
        (vnode.state).remove_outlasting(round.hlc, round.passed_ms, round.conditions, stage)?;
    Ok(Cleaned::of_events(made))
}

fn sweep_lifetimes(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    let mut sweeper = vnode.lifetime_sweeper();
    let swept = sweeper.sweep(round.hlc, round.now, round.passed_ms, round.limits, stage)?;
    Ok(Cleaned {
        has_more: swept.has_more(),
        ..Cleaned::of_events(swept.made)
    })
}

fn sweep_records(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    let Round { now, limits, .. } = *round;
    vnode.age_records(now, limits);
    if vnode.next_record_sweep(limits).is_none_or(|at| now < at) {
        return Ok(Cleaned::default());
    }
    let expired = vnode.sweep_records_with(round.reports, now, limits, round.conditions, stage)?;
    Ok(Cleaned {
        entries: RECORDS_PER_SWEEP,
        has_more: vnode.state.records.must_hurry(limits.retry_window),
        ..Cleaned::of_changed(expired)
    })
}

fn mark_catching_up(vnode: &mut Vnode, _: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    Ok(Cleaned {
        is_marked: vnode.update_catch_up_marker(stage),
        ..Cleaned::default()
    })
}

fn settle_rows(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    let settled =
        vnode.settle_rows(round.limits, stage)? + vnode.add_contexts(round.limits, stage)?;
    Ok(Cleaned {
        has_more: settled > 0 || vnode.full_sync().lacks_contexts(),
        ..Cleaned::of_changed(settled)
    })
}

fn resolve_missing_causes(vnode: &mut Vnode, _: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    Ok(Cleaned {
        is_changed: vnode.resolve_missing_causes(stage),
        ..Cleaned::default()
    })
}

fn update_summary(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    vnode.update_summary(round.limits, stage);
    Ok(Cleaned::default())
}

fn even_out_rights(vnode: &mut Vnode, round: &Round<'_>, stage: &mut Stage<'_>) -> JobResult {
    let Some(takers) = round.takers else {
        return Ok(Cleaned::default());
    };
    let made = (vnode.rights_writer()).even_out_rights(round.hlc, takers, stage)?;
    Ok(Cleaned {
        has_more: vnode.state.has_uneven_rights(),
        ..Cleaned::of_events(made)
    })
}
