//! Refuses a removal or an overwrite whose context is older than the record of a retried write.
//!
//! The context of a retried write, or of a read soon after, may name only one application. While
//! the record exists, removing that one removes the others (*removed together* in
//! [`crate::retries`]).
//!
//! Contexts outlive records, though. Without the record, a second version with the same operation
//! id may also be another write that has reused the id. So the vnode can neither spare nor remove
//! that version.
//!
//! A record expires only after every owner has all applications. So the context of a later read
//! covers them all, and is never refused.
//!
//! The check reads at most `rows_per_operation` rows of a collection, and a stand-in that
//! coordinates a sloppy write checks nothing. In these two cases an old context can spare a
//! duplicate.

use super::Planner;
use crate::base::command::{Command, PENDING, Rejected, Target};
use crate::base::keys::RowKey;
use crate::base::messages::KeyedRow;
use crate::base::storage::{SourceError, Step, Table, decode_keyed};
use crate::mutants::mutant;
use crate::vnode::core::plan::Checked;
use crate::vnode::retries::has_aliases;
use crdt::dots::DotSet;
use crdt::kinds::counter::Share;
use crdt::{Context, Row};

impl Planner<'_> {
    /// Checks the plans of the current target.
    pub(super) fn check_old_context(&self, command: &Command, target: &Target) -> Checked<()> {
        mutant!(OldContextSparesDuplicate => return Ok(Ok(())));
        if target.context.is_empty() {
            return Ok(Ok(()));
        }
        // Only a write returns dots beyond the bases. An owner that is refilled cannot check them.
        let clock = &self.vnode.clock;
        if command.can_hear
            && self.vnode.owners.catch_up().is_under_way()
            && !clock.dots().covers(&beyond_bases(&target.context))
        {
            return Ok(Err(Rejected::OwnersDiffer));
        }
        let of_target = self.plans.iter().rev();
        for plan in of_target.take_while(|plan| plan.target == self.target) {
            if self.spares_alias(target, &plan.row, &plan.before, &plan.context)? {
                return Ok(Err(Rejected::OldContext));
            }
        }
        Ok(Ok(()))
    }

    /// Checks the rows that a clear removes, from the `first` step up to `end`.
    pub(super) fn check_cleared_rows(
        &self,
        target: &Target,
        first: &Step,
        end: &[u8],
    ) -> Checked<()> {
        mutant!(OldContextSparesDuplicate => return Ok(Ok(())));
        if target.is_blind() {
            return Ok(Ok(()));
        }
        // Only a duplicate without a record matters, and its event was trimmed before the record
        // expired. So a context that covers all trimmed events needs no further rows read.
        let is_recent = (target.context.dots()).covers(self.vnode.log.unlogged().dots());
        let most = self.limits.rows_per_operation;
        let mut from = first.next.clone().filter(|_| !is_recent);
        let mut rows = first.entries.len();
        let mut has_alias = self.spares_alias_in(target, first)?;
        while let Some(start) = from.filter(|_| !has_alias && rows < most) {
            let step = self.stage.step(Table::Data, &start, end, most - rows)?;
            has_alias = self.spares_alias_in(target, &step)?;
            rows += step.entries.len();
            from = step.next;
        }
        Ok(match has_alias {
            true => Err(Rejected::OldContext),
            false => Ok(()),
        })
    }

    fn spares_alias_in(&self, target: &Target, step: &Step) -> Result<bool, SourceError> {
        for (key, stored) in step.entries.iter() {
            let KeyedRow { key, row } = decode_keyed(key, stored)?;
            let row = (self.vnode.rows).without_cleared(&key, row, &self.vnode.clock);
            if self.spares_alias(target, &key, &row, &target.context)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns true if an increment in a share was cancelled after the context was taken, and no
    /// record names the application that counts in its place.
    pub(super) fn spares_increment(&self, target: &Target, key: &RowKey, row: &Row) -> bool {
        mutant!(OldContextSparesDuplicate => return false);
        let is_cancellation = |body| Share::decode(body).is_ok_and(|share| share.has_no_total());
        let mut versions = row.versions().iter();
        !target.is_blind()
            && versions.any(|(&dot, it)| !target.context.contains(dot) && is_cancellation(&it.body))
            && !self.vnode.may_count_twice(key)
    }

    /// Returns true if the client's context has `removed` some versions of an operation, and
    /// another one stays that no record names.
    fn spares_alias(
        &self,
        target: &Target,
        key: &RowKey,
        row: &Row,
        removed: &Context,
    ) -> Result<bool, SourceError> {
        let versions = row.versions();
        if versions.len() < 2 || !has_aliases(key.leaf()) || key.lifetime().is_some() {
            return Ok(false);
        }
        let is_meant = |dot| removed.contains(dot) && target.context.contains(dot);
        for (&dot, version) in versions {
            if let Some(id) = version.op
                && dot != PENDING
                && !removed.contains(dot)
                && (versions.iter()).any(|(&other, it)| it.op == version.op && is_meant(other))
            {
                let record = self.vnode.records.get(id, self.stage)?;
                if record.is_none_or(|record| record.applied.offset_of(dot).is_none()) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

fn beyond_bases(context: &Context) -> DotSet {
    let dots = context.dots().without_archive();
    dots.difference(&dots.bases())
}
