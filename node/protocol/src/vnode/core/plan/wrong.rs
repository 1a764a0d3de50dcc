//! The deliberate bugs of plans that take more than a line.

use crate::base::keys::KeyPrefix;
use crate::base::messages::KeyedRow;
use crate::base::storage::{SourceError, Table, decode_keyed, versions_of};
use crate::vnode::core::plan::{Body, Planner};
use crdt::Context;

impl Planner<'_> {
    /// Writes the versions of a key again when its end changes.
    pub(super) fn rewrite_versions(&mut self, key: &KeyPrefix) -> Result<(), SourceError> {
        for KeyedRow { key, row } in self.unplanned_rows(key)? {
            let body = row
                .versions()
                .values()
                .next()
                .map(|version| version.body.clone());
            if let Some(body) = body.filter(|_| self.lifetimes.ended(&row, self.now_ms).is_empty())
            {
                let replaced = versions_of(&row);
                self.push(key, row, Body::Bytes(body), replaced);
            }
        }
        Ok(())
    }

    /// Removes the versions of ended lifetimes when a new lifetime is opened.
    pub(super) fn remove_ended(&mut self, key: &KeyPrefix) -> Result<(), SourceError> {
        for KeyedRow { key, row } in self.unplanned_rows(key)? {
            let ended = self.lifetimes.ended(&row, self.now_ms);
            if !ended.is_empty() && !key.leaf().is_total() {
                self.push(key, row, Body::None, Context::of(ended));
            }
        }
        Ok(())
    }

    fn unplanned_rows(&self, key: &KeyPrefix) -> Result<Vec<KeyedRow>, SourceError> {
        let limit = if self.changes_end() { usize::MAX } else { 0 };
        let stored = self
            .stage
            .range(Table::Data, key.as_bytes(), &key.end(), limit)?;
        let rows = stored.iter().map(|(key, stored)| decode_keyed(key, stored));
        let mut rows = rows.collect::<Result<Vec<_>, _>>()?;
        rows.retain(|keyed| keyed.key.lifetime().is_none() && self.place_of(&keyed.key).is_none());
        Ok(rows)
    }
}
