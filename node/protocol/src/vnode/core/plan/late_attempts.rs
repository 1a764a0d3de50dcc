//! Keeps a late attempt, which no client waits for any more, from undoing later writes. This is the
//! invariant *no lost writes* of [`crate::retries`].
//!
//! ```text
//!   client   put a ── no answer ── retry: done ── put b: done
//!   owner 1  paused ........................................ gets b ── finds "put a" in its socket
//! ```
//!
//! Owner 1 cannot see that the attempt is late, and overwriting `b` would be final. But a majority
//! had the retry's record before `b` began (*recorded*). An owner that has caught up with a
//! majority since `b` was written therefore recognises the attempt. So a write overwrites a version
//! that its client has not seen only in these cases:
//!
//! - The version comes from an earlier operation of the same client.
//! - This vnode has all events that a majority had when reporting that version.
//! - This vnode has all events from a clock query that began after that version was written.
//!
//! Otherwise the coordinator queries the clocks. If a second query finds no record either, the
//! write proceeds: the versions that keep arriving are concurrent with it.

use crate::base::command::{Command, PENDING, Rejected, Target};
use crate::base::storage::SourceError;
use crate::mutants::{Mutant, is_active, mutant};
use crate::vnode::core::plan::{Body, Plan, Planner};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::cleared::ClearScope;
use crdt::kinds::map::Path;
use crdt::{Context, Dot, OpId, Version};

/// Returns the events that the first clock query has shown to be safe to overwrite. `None` before
/// that query, and after the second, which lifts the restriction.
pub(super) fn earlier_events(command: &Command) -> Option<&DotSet> {
    mutant!(LateAttemptOverwrites => return None);
    let heard = command.heard.as_deref();
    let first = heard.filter(|heard| command.can_hear && !heard.is_second);
    first.map(|heard| &heard.earlier)
}

impl Planner<'_> {
    /// Returns true if the plans overwrite a version that may have followed another attempt of the
    /// command. The coordinator must then query the clocks (*no lost writes*).
    pub(super) fn may_overwrite_later_write(&self, command: &Command) -> bool {
        mutant!(LateAttemptOverwrites => return false);
        if !self.is_unheard && self.earlier.is_none() {
            return false;
        }
        self.plans.iter().any(|plan| {
            let seen = command
                .targets
                .get(plan.target)
                .map(|target| &target.context);
            plan.before.versions().iter().any(|(&dot, version)| {
                dot != PENDING
                    && plan.context.contains(dot)
                    && !seen.is_some_and(|seen| seen.contains(dot))
                    && !plan.preserves(version, command)
                    && !self.is_earlier(dot, version, command.operation)
            })
        })
    }

    /// Returns true if `version` cannot have followed a completed attempt of `operation` that is
    /// unknown here. These are the three cases at the top of the file.
    fn is_earlier(&self, dot: Dot, version: &Version, operation: OpId) -> bool {
        let is_own =
            |other: OpId| other.client == operation.client && other.sequence <= operation.sequence;
        version.op.is_some_and(is_own)
            || self.earlier.is_some_and(|earlier| earlier.contains(dot))
            || self.vnode.owners.is_settled(dot, &self.vnode.clock)
    }

    /// Asks for another clock query if the key has expired since the last query began. Meanwhile a
    /// retry may have written into the lifetime that has ended, and this attempt would repeat the
    /// write in the next lifetime (*single effect*).
    pub(super) fn check_expiry_since_clock_query(
        &self,
        command: &Command,
        target: &Target,
    ) -> Result<(), Rejected> {
        mutant!(ExpiryDuringWriteIgnored => return Ok(()));
        let Some(heard) = self.heard.filter(|_| command.can_hear && target.grows()) else {
            return Ok(());
        };
        let since_ms = heard.waited_ms.saturating_sub(heard.waited_before_ms);
        let heard_ms = self.now_ms.saturating_sub(since_ms);
        let mut ends_ms =
            (self.lifetimes.before.iter()).filter_map(|lifetime| lifetime.end.time_ms());
        match ends_ms.any(|end_ms| heard_ms < end_ms && end_ms <= self.now_ms) {
            false => Ok(()),
            true if heard.is_second => Err(Rejected::OwnersDiffer),
            true => Err(Rejected::Unheard),
        }
    }

    /// Plans an empty event for a retry that changes nothing, so that the retry leaves a record
    /// (*recorded*). Otherwise a late attempt could still find something to change. In an intent,
    /// so does a first try whose id other processes may use too.
    pub(super) fn leave_record(&mut self, command: &Command) -> Result<(), SourceError> {
        mutant!(RetryLeavesNoRecord => return Ok(()));
        let is_shared = self.actor != self.vnode.actor
            && command.finished.is_none()
            && !is_active(Mutant::KeyedNoChangeUnrecorded);
        let needs_event = (self.retry.is_some() || is_shared) && self.plans.is_empty();
        if let Some(target) = command.targets.last().filter(|_| needs_event) {
            let key = target.prefix.cleared(&Path::root(), ClearScope::Below);
            let row = self.stage.row(&key)?;
            self.push(key, row, Body::None, Context::default());
        }
        Ok(())
    }
}

impl Plan {
    /// Returns true if the planned version subsumes `version`, so that overwriting loses nothing.
    fn preserves(&self, version: &Version, command: &Command) -> bool {
        let leaf = self.row.leaf();
        match self.body {
            Body::Added(..) | Body::Rights(..) => true,
            Body::Bytes(_) if matches!(leaf, Leaf::Element | Leaf::GrowElement | Leaf::Flag) => {
                version.expires_ms.is_none() && command.ttl_ms.is_none()
            }
            Body::Bytes(_) => leaf == Leaf::Cleared,
            Body::None | Body::Reset(_) => false,
        }
    }
}
