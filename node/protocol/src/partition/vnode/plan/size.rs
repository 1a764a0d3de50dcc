//! Bounds the plans of one command. They are in memory together, and are written in one batch.

use bytes::Bytes;

use crate::base::command::Rejected;
use crate::base::keys::RowKey;
use crate::partition::vnode::plan::Planner;
use crdt::{Context, Row};

impl Planner<'_> {
    /// Drops the bodies of a row if a change with this context overwrites all of them. Otherwise
    /// they count towards the limit.
    pub(super) fn shrink(&mut self, before: &mut Row, context: &Context) {
        let versions = before.versions();
        if versions.keys().all(|&dot| context.contains(dot)) {
            *before = before.map_bodies(|_| Bytes::new());
        } else {
            let bodies = versions.values().map(|version| version.body.len());
            self.rewritten_bytes += bodies.sum::<usize>();
        }
    }

    /// Refuses the command if the plans so far are over a limit.
    pub(super) fn check_size(&self) -> Result<(), Rejected> {
        if self.plans.len() > self.max_rows && !self.may_take_steps {
            return Err(self.too_many_rows());
        }
        let limit = self.limits.rewritten_bytes;
        if self.rewritten_bytes > limit {
            return Err(Rejected::RewritesTooMuch { limit });
        }
        Ok(())
    }

    /// Does a delete that may take steps have no room for a further row with such a key?
    pub(super) fn is_full(&self, key: &RowKey) -> bool {
        let fitting = wire::MAX_MESSAGE / 2 / (key.as_bytes().len() + BYTES_PER_CHANGE);
        self.may_take_steps && self.plans.len() >= fitting.min(self.max_rows)
    }

    pub(super) fn too_many_rows(&self) -> Rejected {
        Rejected::TooManyRows {
            limit: self.max_rows,
        }
    }
}

/// At least what the event and the delta of a removal usually take beside the key of their row.
const BYTES_PER_CHANGE: usize = 200;
