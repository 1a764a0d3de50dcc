//! Computes the values that counters will have after a write. The write's events carry these
//! values, so that every owner can answer a retry with the same numbers.

use std::ops::ControlFlow;

use crate::base::command::Target;
use crate::base::messages::KeyedRow;
use crate::base::storage::{Source, SourceError, Table, decode_keyed};
use crate::vnode::core::plan::{Body, Planner};
use crate::vnode::core::write::share_of;
use crdt::kinds::Leaf;

impl Planner<'_> {
    /// Adds the results to the plans of increments. The command has no other target.
    pub(super) fn add_results(&mut self, target: &Target) -> Result<(), SourceError> {
        for plan in &mut self.plans {
            let Body::Added(_, amount) = plan.body else {
                continue;
            };
            let mut value = i128::from(amount);
            let (from, to) = target.prefix.leaf_range(&plan.row.path(), Leaf::Share);
            self.stage
                .try_scan(Table::Data, &from, &to, &mut |key, stored| {
                    let KeyedRow { key, mut row } = decode_keyed(key, stored)?;
                    self.lifetimes.before.apply(&mut row);
                    row.hide_expired(self.now_ms);
                    value = value.saturating_add(share_of(&key, &row)?.value());
                    Ok(ControlFlow::Continue(()))
                })?;
            plan.result = i64::try_from(value).ok();
        }
        Ok(())
    }
}
