//! Indexes the increments that were cut from the event log, and that may have another attempt.
//!
//! A share is a total, so it carries its earlier increments to an owner that cannot get their
//! events any more. Their records go along. If they waited for the full sync, and the sender lost
//! its disk before that, nobody could ever notice a duplicate (*recorded*).

use std::collections::BTreeMap;

use crate::base::keys::RowKey;
use crate::vnode::retries::Record;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Dot, OpId};

/// The operations of the increments in each share. After a restart, the first sweep of the records
/// rebuilds the index.
#[derive(Debug, Default)]
pub(crate) struct CutIncrements(BTreeMap<RowKey, BTreeMap<Dot, OpId>>);

impl CutIncrements {
    /// Adds an event, unless its row is no share.
    pub(crate) fn insert(&mut self, row: RowKey, dot: Dot, id: OpId) {
        if row.leaf() == Leaf::Share {
            self.0.entry(row).or_default().insert(dot, id);
        }
    }

    /// Adds the increments of a record that are among `events`.
    pub(crate) fn insert_record(&mut self, id: OpId, record: &Record, events: &DotSet) {
        let increments = record.increments.iter();
        for increment in increments.filter(|increment| increment.row.leaf() == Leaf::Share) {
            let dots = record.applied.at_offset(increment.place);
            for dot in dots.filter(|&dot| events.contains(dot)) {
                self.insert(record.share_of(increment, dot), dot, id);
            }
        }
    }

    /// Forgets all increments but those among `events`.
    pub(crate) fn retain(&mut self, events: &DotSet) {
        self.0.retain(|_, increments| {
            increments.retain(|&dot, _| events.contains(dot));
            !increments.is_empty()
        });
    }

    /// Returns the increments of a share, the earliest first.
    pub(crate) fn in_share(&self, row: &RowKey) -> impl Iterator<Item = (Dot, OpId)> + use<'_> {
        let increments = self.0.get(row).into_iter().flatten();
        increments.map(|(&dot, &id)| (dot, id))
    }
}
