//! Checks the condition of a write against what its key shows here.

use std::ops::ControlFlow;

use crate::base::command::Target;
use crate::base::fingerprint;
use crate::base::storage::SourceError;
use crate::partition::vnode::plan::Planner;
use wire::NOTHING_SHOWN;

impl Planner<'_> {
    /// Does the key have the fingerprint of the target? Without one: does the client's context
    /// cover all versions that the key shows?
    pub(super) fn is_current(&self, target: &Target) -> Result<bool, SourceError> {
        let mut is_covered = true;
        let mut hash = NOTHING_SHOWN;
        let windows = &self.windows.before;
        let rows = &self.vnode.rows;
        rows.visit_shown(
            &target.prefix,
            windows,
            self.now_ms,
            self.stage,
            |key, row| {
                match target.fingerprint {
                    Some(read) if read.leaf.is_some_and(|leaf| leaf != key.leaf()) => {}
                    Some(_) => hash = fingerprint::with_row(hash, key, row),
                    None => {
                        is_covered = row
                            .versions()
                            .keys()
                            .all(|&dot| target.context.contains(dot));
                    }
                }
                if is_covered {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            },
        )?;
        Ok(target
            .fingerprint
            .map_or(is_covered, |read| read.hash == hash))
    }
}
