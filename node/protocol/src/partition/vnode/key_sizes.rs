//! Upper bounds for the sizes of large keys, so that a write which requires a size need not count
//! all rows of its key.
//!
//! Every row that is stored raises the bound, as if it were new. A key is counted again only when
//! its bound is too high for a write.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crate::base::command::{Requirement, Target};
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::storage::{Source, SourceError, Stage, Table};
use crdt::Row;

#[derive(Debug, Default)]
pub(super) struct KeySizes(BTreeMap<KeyPrefix, Size>);

#[derive(Debug, Clone, Copy, Default)]
struct Size {
    rows: usize,
    bytes: usize,
}

impl KeySizes {
    /// Counts a row that is stored.
    pub(super) fn observe(&mut self, key: &RowKey, row: &Row) {
        if !self.0.is_empty()
            && let Some(size) = self.0.get_mut(&key.prefix())
        {
            let versions = row.versions().values();
            let bytes: usize = versions.map(|one| one.body.len() + VERSION_BYTES).sum();
            size.add(key.as_bytes().len() + bytes);
        }
    }

    /// Is the key of a target as small as that requires?
    pub(super) fn allow(
        &mut self,
        target: &Target,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        for requirement in &target.requirements {
            if let Requirement::AtMost { rows, bytes } = *requirement
                && !self.fits(&target.prefix, Size { rows, bytes }, stage)?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn fits(
        &mut self,
        key: &KeyPrefix,
        most: Size,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        if self.0.get(key).is_some_and(|bound| bound.is_within(most)) {
            return Ok(true);
        }
        self.0.remove(key);
        let mut size = Size::default();
        stage.scan(
            Table::Data,
            key.as_bytes(),
            &key.end(),
            &mut |row, stored| {
                size.add(row.len() + stored.len());
                match size.is_within(most) && size.is_within(MOST_COUNTED) {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(()),
                }
            },
        )?;
        let fits = size.is_within(most) && size.is_within(MOST_COUNTED);
        if fits && !size.is_within(QUICKLY_COUNTED) {
            if self.0.len() >= MOST_KEYS {
                self.0.pop_first();
            }
            self.0.insert(key.clone(), size);
        }
        Ok(fits)
    }
}

impl Size {
    fn add(&mut self, bytes_of_row: usize) {
        self.rows = self.rows.saturating_add(1);
        self.bytes = self.bytes.saturating_add(bytes_of_row);
    }

    fn is_within(self, most: Self) -> bool {
        self.rows <= most.rows && self.bytes <= most.bytes
    }
}

/// More than a stored version takes beside its body.
const VERSION_BYTES: usize = 128;
const QUICKLY_COUNTED: Size = Size {
    rows: 64,
    bytes: 64 << 10,
};
/// All writes wait for a count, so a larger key meets no requirement.
const MOST_COUNTED: Size = Size {
    rows: 65_536,
    bytes: wire::MAX_MESSAGE,
};
const MOST_KEYS: usize = 256;
