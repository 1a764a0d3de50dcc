//! Plans a [default write](crdt::kinds::register).
//!
//! A default write always adds a version, even where that version cannot win. So every attempt of
//! an operation makes the same events, and a removal that has not seen the write leaves its value.
//! The version replaces the losing defaults, or a crowd of creators would leave one version each.

use bytes::Bytes;

use crate::base::command::{PENDING, Target};
use crate::base::keys::RowKey;
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::vnode::core::plan::{Body, Planner};
use crdt::dots::DotSet;
use crdt::kinds::register;
use crdt::{Context, Row};

impl Planner<'_> {
    pub(super) fn put_default(
        &mut self,
        target: &Target,
        key: &RowKey,
        value: &Bytes,
    ) -> Result<(), SourceError> {
        let row = self.row(key)?;
        if row.versions().contains_key(&PENDING) {
            // An earlier edit of the same command has written the register.
            return Ok(());
        }
        // The best default of all may have expired, and may yet turn out to have been extended.
        // So both that default and the best visible one stay.
        let mut visible = row.clone();
        self.lifetimes.before.apply(&mut visible);
        visible.hide_expired(self.now_ms);
        let mut kept = self.retry_siblings(target, key, &row).all;
        kept.join(&best_default(&row));
        kept.join(&best_default(&visible));
        mutant!(DefaultReplacesWinner => kept = DotSet::default());
        let replaced = row
            .versions()
            .iter()
            .filter(|(dot, version)| register::is_default(version.hlc) && !kept.contains(**dot));
        let replaced = Context::of(replaced.map(|(&dot, _)| dot).collect());
        let timestamp = register::default_timestamp(&row, self.now_ms);
        self.push(key.clone(), row, Body::Bytes(value.clone()), replaced);
        mutant!(DefaultHasRealTimestamp => return Ok(()));
        if let Some(place) = self.place_of(key) {
            self.plans[place].default_timestamp = Some(timestamp);
        }
        Ok(())
    }
}

/// Returns the dots of the best default in a row, with its aliases. Replacing one alias would
/// remove the others too.
fn best_default(row: &Row) -> DotSet {
    let defaults = || {
        row.versions()
            .iter()
            .filter(|(_, version)| register::is_default(version.hlc))
    };
    let best = defaults().max_by_key(|&(&dot, version)| (version.hlc, dot));
    let operation = best.and_then(|(_, version)| version.op);
    defaults()
        .filter(|(_, version)| version.op == operation)
        .map(|(&dot, _)| dot)
        .collect()
}
