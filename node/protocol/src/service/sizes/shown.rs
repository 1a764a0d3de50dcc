//! Which of the stored rows readers see.

use crate::base::fingerprint::shows_something;
use crate::base::lifetimes::{Lifetimes, is_in_lifetime};
use crate::base::messages::KeyedRow;
use crate::base::proposals::{Content, Top};
use crate::base::storage::{Source, SourceError, decode_keyed};

/// A row, and the space that it takes.
#[derive(Debug)]
pub(super) struct StoredRow {
    pub(super) key: Vec<u8>,
    pub(super) bytes: u64,
    /// `None` if it is damaged. Then it counts.
    decoded: Option<KeyedRow>,
}

impl StoredRow {
    pub(super) fn new(key: &[u8], stored: &[u8]) -> Self {
        Self {
            key: key.to_vec(),
            bytes: (key.len() + stored.len()) as u64,
            decoded: decode_keyed(key, stored).ok(),
        }
    }

    fn is_of_same_key(&self, other: &Self) -> bool {
        let both = self.decoded.as_ref().zip(other.decoded.as_ref());
        both.is_some_and(|(one, other)| other.key.is_of(&one.key.prefix()))
    }

    fn is_lifetime(&self) -> bool {
        let decoded = self.decoded.as_ref();
        decoded.is_some_and(|keyed| keyed.key.lifetime().is_some())
    }

    fn is_shown(&self, lifetimes: &Lifetimes, now_ms: u64) -> bool {
        let Some(KeyedRow { key, row }) = &self.decoded else {
            return true;
        };
        if key.strong().is_some() {
            let is_there = |top: Top| top.proposal.content != Content::None;
            return Top::of(row).is_ok_and(|top| top.is_some_and(is_there));
        }
        let mut row = row.clone();
        lifetimes.apply(&mut row);
        row.hide_expired(now_ms);
        key.lifetime().is_none() && key.cleared().is_none() && shows_something(key, &row)
    }
}

/// Returns the rows that show something at `now_ms`, and the lifetimes of their keys.
pub(super) fn shown<'a>(
    rows: &'a [StoredRow],
    now_ms: u64,
    source: &dyn Source,
) -> Result<Vec<&'a StoredRow>, SourceError> {
    let mut shown = Vec::new();
    for of_key in rows.chunk_by(StoredRow::is_of_same_key) {
        let mut decoded = of_key.iter().filter_map(|stored| stored.decoded.as_ref());
        // The rows of the lifetimes may lie outside of this step.
        let lifetimes = match decoded.find(|keyed| is_in_lifetime(&keyed.row)) {
            Some(keyed) => Lifetimes::read(source, &keyed.key.prefix())?,
            None => Lifetimes::default(),
        };
        let before = shown.len();
        shown.extend(of_key.iter().filter(|row| row.is_shown(&lifetimes, now_ms)));
        if shown.len() > before {
            shown.extend(of_key.iter().filter(|row| row.is_lifetime()));
        }
    }
    Ok(shown)
}
