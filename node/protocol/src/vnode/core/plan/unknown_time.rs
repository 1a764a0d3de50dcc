//! Finds the writes that a node must refuse while it does not know the time.

use std::ops::ControlFlow;

use crate::base::certainty::depends_on_time;
use crate::base::command::Command;
use crate::base::lifetimes::Lifetimes;
use crate::base::storage::SourceError;
use crate::vnode::core::plan::Planner;
use wire::Expiry;

impl Planner<'_> {
    /// Returns true if the command sets a time to live, or depends on whether something has
    /// expired.
    pub(in crate::vnode::core) fn needs_time(
        &self,
        command: &Command,
    ) -> Result<bool, SourceError> {
        let is_timed = |expiry| !matches!(expiry, Expiry::Default | Expiry::Never);
        let mut needs_time = command.ttl_ms.is_some();
        for target in &command.targets {
            let mut lifetimes = Lifetimes::default();
            if let Some(expiry) = target.expiry {
                lifetimes = Lifetimes::read(self.stage, &target.prefix)?;
                let mut ends = lifetimes.iter().map(|lifetime| lifetime.end);
                let may_have_ended = ends.any(|end| end.time_ms().is_some() && !end.is_closed());
                needs_time |= is_timed(expiry.if_present)
                    || (target.grows() && (is_timed(expiry.if_new) || may_have_ended))
                    || (expiry.is_asked && may_have_ended);
            }
            if target.has_condition() && !needs_time {
                (self.vnode.rows).visit_shown(
                    &target.prefix,
                    &lifetimes,
                    0,
                    self.stage,
                    |_, row| {
                        needs_time |= depends_on_time(row);
                        ControlFlow::Continue(())
                    },
                )?;
            }
        }
        Ok(needs_time)
    }
}
