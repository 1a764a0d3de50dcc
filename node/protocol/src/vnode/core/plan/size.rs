//! Limits the size of a command's plans, which must fit in memory, in a single batch and in the
//! message to the other owners.

use bytes::Bytes;

use crate::base::command::Rejected;
use crate::base::cost::Cost;
use crate::base::keys::RowKey;
use crate::vnode::core::plan::Planner;
use crdt::{Context, Row};

impl Planner<'_> {
    /// Frees the bodies in `before` if `context` overwrites every version. Otherwise counts the
    /// bodies towards the limit on rewritten bytes.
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
        // The API has checked the rows that the command names. A removal finds further rows here.
        let cost = Cost {
            rows: self.plans.len(),
            bytes: self.planned_bytes,
        };
        if !cost.fits_in_message() && !self.may_take_steps {
            return Err(Rejected::TooManyBytes);
        }
        let limit = self.limits.rewritten_bytes;
        if self.rewritten_bytes > limit {
            return Err(Rejected::RewritesTooMuch { limit });
        }
        Ok(())
    }

    /// Returns true if the current step of a delete has no room for another row with a key this
    /// long.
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

/// A generous estimate of the size of a removal's event and delta, without the row key.
const BYTES_PER_CHANGE: usize = 200;
