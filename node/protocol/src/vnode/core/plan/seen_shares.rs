//! How much of a counter's share a client has seen.
//!
//! A share is a running total, and does not remember its earlier values. So a removal with a
//! context can reset a share or leave it, but cannot take away a part of it.

use crate::base::keys::RowKey;
use crdt::kinds::counter::Share;
use crdt::{Context, Row};

/// How many of a share's increments since the last reset are covered by a context.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Seen {
    All,
    Nothing,
    /// Possibly some. A context's dots span the whole partition, and may belong to other rows.
    Unknown,
}

impl Seen {
    /// Compares `context` with `share`, which is the join of the versions in `row`.
    pub(crate) fn of(key: &RowKey, row: &Row, share: &Share, context: &Context) -> Self {
        let has_total = |body| Share::decode(body).is_ok_and(|it| it.added() == share.added());
        let latest = row
            .versions()
            .iter()
            .find(|(_, version)| has_total(&version.body));
        let Some((&dot, _)) = latest.filter(|_| !share.is_reset()) else {
            return Self::All;
        };
        // A folded share is written by another actor, and holds increments of any age.
        let is_folded = key.actor() != Some(dot.actor);
        if context.contains(dot) {
            Self::All
        } else if !is_folded && context.dots().last(dot.actor) <= share.reset_part().upto {
            Self::Nothing
        } else {
            Self::Unknown
        }
    }
}
