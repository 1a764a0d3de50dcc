//! The messages of a full sync.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::codec::{self, MessageError};
use super::{Bundle, KeyedRecord, encoded};
use crdt::Clock;
use ring::VnodeId;

/// Asks for a page of a vnode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sync {
    pub vnode: VnodeId,
    /// The nonce of the sender's actor.
    pub incarnation: u64,
    /// Where the page begins.
    pub from: Cursor,
    /// The sender's clock.
    #[serde(with = "encoded")]
    pub have: Clock,
}

/// The progress of a full sync: first all rows in the order of their keys, then all records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cursor {
    /// At the first row.
    Rows,
    /// After the row with this key.
    RowsAfter(ByteBuf),
    /// At the first record.
    Records,
    /// After the record with this key.
    RecordsAfter(ByteBuf),
}

/// A page of a vnode in key order: rows or records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    pub vnode: VnodeId,
    /// The incarnation in the request.
    pub incarnation: u64,
    /// The nonce of the answering actor. A sync accepts pages of one incarnation only.
    pub sender: u64,
    /// The page's rows, with the events that the receiver lacks. May include rows outside the page
    /// that were written in the same batch as those events.
    pub bundle: Bundle,
    /// The records of the page.
    pub records: Vec<KeyedRecord>,
    /// Where the page begins, as requested.
    pub from: Cursor,
    /// Where the next page begins; `None` on the last page.
    pub next: Option<Cursor>,
    /// The dots whose events the answering vnode has trimmed. After the last page, the receiver
    /// adds the first page's set to its clock, and pulls all other events. Later pages may omit
    /// dots that the receiver has.
    #[serde(with = "encoded")]
    pub unlogged: Clock,
}

impl Page {
    /// Returns the approximate size of the rows and records in bytes.
    pub fn size(&self) -> usize {
        self.bundle.size() + self.records.iter().map(KeyedRecord::size).sum::<usize>()
    }
}

/// Consecutive pages of a vnode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Where the first page begins, as requested.
    pub from: Cursor,
    /// Where the next run begins; `None` at the end of the sync.
    pub next: Option<Cursor>,
    /// The rows in all pages.
    pub rows: u64,
    /// Each [`Page`] is encoded by itself, so that no thread has to decode megabytes at once.
    pub pages: Vec<ByteBuf>,
}

impl Run {
    /// Returns a run of one page.
    pub(crate) fn of(page: &Page) -> Result<Self, MessageError> {
        Ok(Self {
            from: page.from.clone(),
            next: page.next.clone(),
            rows: page.bundle.rows.len() as u64,
            pages: vec![ByteBuf::from(codec::encode(page)?)],
        })
    }

    /// Adds the pages that follow.
    pub(crate) fn append(&mut self, later: Self) {
        debug_assert_eq!(
            self.next.as_ref(),
            Some(&later.from),
            "the pages of a run are consecutive"
        );
        self.next = later.next;
        self.rows += later.rows;
        self.pages.extend(later.pages);
    }

    /// Returns the bytes of all pages.
    pub(crate) fn size(&self) -> usize {
        self.pages.iter().map(|page| page.len()).sum()
    }
}
