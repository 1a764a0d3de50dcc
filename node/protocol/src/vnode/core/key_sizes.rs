//! Caches upper bounds for the sizes of large keys, so that a write with a size requirement need
//! not count all rows of its key.
//!
//! Every stored row raises the bound, even an overwrite. A key is recounted only when its bound
//! exceeds the limit of a write.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use super::rows::Rows;
use crate::base::command::{Requirement, Target};
use crate::base::fingerprint::shows_something;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::lifetimes::Lifetimes;
use crate::base::storage::{SourceError, Stage};
use crdt::Row;
use crdt::kinds::Leaf;

#[derive(Debug, Default)]
pub(super) struct KeySizes(BTreeMap<KeyPrefix, Size>);

#[derive(Debug, Clone, Copy, Default)]
struct Size {
    rows: usize,
    bytes: usize,
}

impl KeySizes {
    /// Raises the cached bound of the row's key, if the key has a bound.
    pub(super) fn observe(&mut self, key: &RowKey, row: &Row) {
        if !self.0.is_empty()
            && let Some(size) = self.0.get_mut(&key.prefix())
        {
            size.add(bytes_of(key, row));
        }
    }
}

impl Rows {
    /// Returns true if the key of `target` meets all of the target's size requirements.
    pub(super) fn has_required_size(
        &mut self,
        target: &Target,
        now_ms: u64,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        for requirement in &target.requirements {
            if let Requirement::AtMost { rows, bytes } = *requirement
                && !self.fits(&target.prefix, Size { rows, bytes }, now_ms, stage)?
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
        now_ms: u64,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        if self
            .sizes
            .0
            .get(key)
            .is_some_and(|bound| bound.is_within(most))
        {
            return Ok(true);
        }
        self.sizes.0.remove(key);
        let mut shown = Size::default();
        let mut read = Size::default();
        let mut last_counter = Vec::new();
        self.visit_shown(
            key,
            &Lifetimes::read(stage, key)?,
            now_ms,
            stage,
            |key, row| {
                read.add(bytes_of(key, row));
                // All shares of a counter are one entry.
                if shows_something(key, row) && key.head() != last_counter {
                    shown.add(bytes_of(key, row));
                    if key.leaf() == Leaf::Share {
                        key.head().clone_into(&mut last_counter);
                    }
                }
                match shown.is_within(most) && read.is_within(MOST_COUNTED) {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(()),
                }
            },
        )?;
        let fits = shown.is_within(most) && read.is_within(MOST_COUNTED);
        // Cache only the keys that are expensive to count.
        if fits && !read.is_within(QUICKLY_COUNTED) {
            if self.sizes.0.len() >= MOST_KEYS {
                self.sizes.0.pop_first();
            }
            self.sizes.0.insert(key.clone(), shown);
            debug_assert!(self.sizes.0.len() <= MOST_KEYS, "the cache is bounded");
        }
        Ok(fits)
    }
}

fn bytes_of(key: &RowKey, row: &Row) -> usize {
    let versions = row.versions().values();
    key.as_bytes().len()
        + versions
            .map(|one| one.body.len() + VERSION_BYTES)
            .sum::<usize>()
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

/// The approximate size of a stored version, excluding the body.
const VERSION_BYTES: usize = 80;
const QUICKLY_COUNTED: Size = Size {
    rows: 64,
    bytes: 64 << 10,
};
/// Counting blocks all writes, so a key above this size fails every size requirement.
const MOST_COUNTED: Size = Size {
    rows: 65_536,
    bytes: wire::MAX_MESSAGE,
};
const MOST_KEYS: usize = 256;
