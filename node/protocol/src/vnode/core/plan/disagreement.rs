//! Compares this vnode's clock with the result of a clock query. If the clocks differ, a removal
//! must cover more than the local versions.
//!
//! - *Other owners are ahead.* An acknowledged write may not be here yet. The removal covers that
//!   write's dot, and so takes effect at every owner.
//! - *Other owners are behind.* An earlier write, such as a failed first attempt, may have removed
//!   a version only here. The removal covers that version again. Otherwise owners could acknowledge
//!   the removal and still keep the version.
//!
//! Usually the clocks are equal, and a removal names exactly the local versions.

use super::{Body, Planner};
use crate::base::command::{Command, QuorumClocks};
use crate::mutants::mutant;
use crate::vnode::core::event_log::LogSearch;
use crdt::dots::DotSet;
use crdt::{Clock, Context, Row};

/// The difference between this vnode's clock and the replies to a clock query.
#[derive(Debug)]
pub(super) struct Disagreement<'a> {
    heard: &'a QuorumClocks,
    /// The events that some owner has and this vnode lacks.
    pub(super) lacking_here: DotSet,
    /// The events that this vnode has and some owner lacks.
    pub(super) lacking_there: DotSet,
    /// The log entries of `lacking_there`, read at most once for all keys of a batch.
    pub(super) logged: Option<LogSearch>,
}

impl<'a> Disagreement<'a> {
    /// Returns `None` if the clocks were not queried, or are all equal.
    pub(super) fn of(command: &'a Command, clock: &Clock) -> Option<Self> {
        let heard = command.heard.as_deref()?;
        let lacking_here = heard.by_any.difference(clock.dots());
        let lacking_there = clock.dots().difference(&heard.by_all);
        (!lacking_here.is_empty() || !lacking_there.is_empty()).then_some(Self {
            heard,
            lacking_here,
            lacking_there,
            logged: None,
        })
    }

    /// Returns true if this vnode lacks too much to apply the command. The missing events may
    /// include another attempt of the command, and later writes. A full disk cannot pull, so there
    /// a removal with a context proceeds anyway: its context cannot cover a later write.
    pub(super) fn prevents(&self, command: &Command, can_pull: bool) -> bool {
        let needs_all = command.can_hear && (can_pull || command.removes_blindly());
        if needs_all || command.needs_recent_state() {
            return !self.lacking_here.is_empty();
        }
        if self.lacking_here.is_empty() || !command.removes_blindly() {
            return false;
        }
        let mut scattered = self.lacking_here.clone();
        scattered.remove_bases(&self.heard.by_any);
        // The missing events may be an earlier attempt of this command. If the command covered that
        // attempt's versions, its new versions would be removed as their aliases (*removed
        // together*).
        command.grows() || scattered.ranges().count() > MOST_RANGES
    }

    /// Extends a removal's context to every version that a replying owner may have had in the row.
    pub(super) fn widen(&self, context: &mut Context, row: &Row, clock: &Clock) {
        // Not the whole clocks: a dot above a lasting gap would stay in the row for ever.
        let mut dots = self.heard.by_any.bases();
        dots.join(&self.lacking_here);
        context.join(&Context::of(dots));
        context.join(row.context());
        context.fill(clock);
    }
}

impl Planner<'_> {
    /// Makes the writes that set a time to live overwrite everything that is gone from their rows.
    /// An owner that lacks the current version still has the one before, which could live longer.
    pub(super) fn overwrite_predecessors(&mut self, command: &Command) {
        mutant!(OverwrittenEndReturns => return);
        let Some(disagreement) = &self.disagreement else {
            return;
        };
        for plan in &mut self.plans {
            let has_ttl = (command.ttl_ms.is_some() || plan.kept_ttl.is_some())
                && matches!(plan.body, Body::Bytes(_));
            let current = || plan.before.versions().keys().copied();
            if (has_ttl || plan.row.lifetime().is_some())
                && current().any(|dot| disagreement.lacking_there.contains(dot))
                && current().all(|dot| plan.context.contains(dot))
            {
                plan.context.join(plan.before.context());
                plan.context.fill(&self.vnode.clock);
            }
        }
    }
}

/// The ranges of dots above the bases that a removal may add to the context of each of its rows.
const MOST_RANGES: usize = 256;
