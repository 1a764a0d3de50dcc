//! Removes values that lost against a concurrent write, but would outlive the winner.
//!
//! Readers choose the latest version of a register, or of a value in a bucket with `latest`. The
//! losers stay in the row until the next write, and would reappear if the winner expired first. So
//! the vnode removes such losers, as soon as the winner can survive the loss of a disk.

use std::collections::BTreeMap;

use crate::base::keys::RowKey;
use crate::base::lifetimes::{Lifetimes, is_in_lifetime};
use crate::base::messages::Change;
use crate::base::storage::{SourceError, Stage};
use crate::vnode::core::{Conditions, State};
use crate::vnode::retries::RowChange;
use crdt::dots::DotSet;
use crdt::kinds::{Leaf, register, value};
use crdt::{Context, Dot, Hlc, Row};

/// Rows with concurrent values that may expire, each with the time of its first check.
#[derive(Debug, Default)]
pub(super) struct Contested(BTreeMap<RowKey, Option<u64>>);

impl Contested {
    /// Returns true if `row` has several versions, and any may expire.
    pub(super) fn may_include(row: &Row) -> bool {
        let mut versions = row.versions().values();
        row.versions().len() > 1
            && (is_in_lifetime(row) || versions.any(|version| version.expires_ms.is_some()))
    }

    /// Remembers `row` if contested. Rows beyond the limit are left to the expiry sweep.
    pub(super) fn observe(&mut self, key: &RowKey, row: &Row) {
        let has_values = || matches!(key.leaf(), Leaf::Register | Leaf::Value);
        if Self::may_include(row) && has_values() && self.0.len() < MAX_ROWS {
            self.0.entry(key.clone()).or_default();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl State {
    /// Removes the losing values that would reappear when the winner expires. Returns the new
    /// events.
    pub(crate) fn remove_outlasting(
        &mut self,
        hlc: Hlc,
        passed_ms: u64,
        conditions: &Conditions,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        let mut made = Vec::new();
        for (key, since_ms) in std::mem::take(&mut self.rows.contested.0) {
            let is_latest = |bucket| conditions.policies.latest_buckets.contains(&bucket);
            if key.leaf() == Leaf::Value && !key.bucket().is_some_and(is_latest) {
                continue;
            }
            let since_ms = since_ms.unwrap_or(passed_ms);
            let before = self.rows.get(&key, &self.clock, stage)?;
            // A value that was already expired on arrival never won for any reader.
            let mut shown = before.clone();
            Lifetimes::read(stage, &key.prefix())?.apply(&mut shown);
            shown.hide_expired(since_ms);
            let Some(latest) = value::latest(&shown).map(|latest| latest.dot) else {
                continue;
            };
            let outlasting = outlasting(&shown, latest);
            if outlasting.is_empty() {
                continue;
            } else if !self.owners.has_second_copy(latest) {
                self.rows.contested.0.insert(key, Some(since_ms));
                continue;
            }
            debug_assert!(!outlasting.contains(latest), "the winning value stays");
            let delta = Row::delete(Context::of(outlasting));
            let removal = self.own_change(hlc, &key, delta, stage)?;
            let change = RowChange {
                key: &key,
                before: &before,
                events: &[&removal.event],
                write: None,
                theirs: None,
            };
            let aliases = self.remove_aliases(hlc, &change, stage)?;
            made.push(removal);
            made.extend(aliases);
        }
        Ok(made)
    }
}

/// Returns the versions of other operations that may outlive `latest`.
fn outlasting(row: &Row, latest: Dot) -> DotSet {
    let versions = row.versions();
    let lifetime = |dot| {
        versions
            .windows()
            .find(|&(of, _)| of == dot)
            .map(|(_, lifetime)| lifetime.id)
    };
    let operation = |dot| versions.get(&dot).and_then(|version| version.op);
    let end_ms = |dot| {
        versions
            .get(&dot)
            .and_then(|version| version.expires_ms)
            .unwrap_or(u64::MAX)
    };
    let others = versions
        .keys()
        .copied()
        .filter(|&dot| operation(dot) != operation(latest));
    // Defaults stay: a default in the key's next lifetime still loses against a value of the
    // previous lifetime.
    let is_default = |dot| {
        versions
            .get(&dot)
            .is_some_and(|version| register::is_default(version.hlc))
    };
    others
        .filter(|&dot| !is_default(dot))
        .filter(|&dot| lifetime(dot) != lifetime(latest) || end_ms(dot) > end_ms(latest))
        .collect()
}

/// The most rows that a vnode remembers.
const MAX_ROWS: usize = 256;
