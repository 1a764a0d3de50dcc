//! A k-way merge of layers.

use std::io::Cursor;
use std::vec;

use serde_bytes::ByteBuf;

use crate::error::Error;
use crate::repository::{Chunk, Layer, Repository};
use starling::wire::{BackupChange, BackupEntry};

/// Iterates over several layers in position order, skipping entries that a later layer overrides.
pub(crate) struct Merged<'a> {
    repository: &'a Repository,
    readers: Vec<Reader>,
    removals: Removals,
    /// The position and layer index of the last clear. The clear hides entries under that prefix in
    /// earlier layers.
    cleared: Option<(ByteBuf, usize)>,
}

/// How a merge treats tombstones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Removals {
    /// Drop tombstones. Only correct if the merge includes the base layer.
    Applied,
    /// Return tombstones, which may still hide entries in lower layers.
    Kept,
}

/// One layer, with one chunk in memory.
struct Reader {
    chunks: vec::IntoIter<Chunk>,
    name: String,
    entries: Cursor<Vec<u8>>,
    head: Option<BackupEntry>,
}

impl<'a> Merged<'a> {
    pub(crate) fn new(repository: &'a Repository, layers: &[Layer], removals: Removals) -> Self {
        let reader = |layer: &Layer| Reader {
            chunks: layer.clone().into_iter(),
            name: String::new(),
            entries: Cursor::default(),
            head: None,
        };
        Self {
            repository,
            readers: layers.iter().map(reader).collect(),
            removals,
            cleared: None,
        }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<BackupEntry>, Error> {
        loop {
            for reader in &mut self.readers {
                reader.fill(self.repository).await?;
            }
            let Some((layer, entry)) = self.take_first() else {
                return Ok(None);
            };
            let hides =
                |(key, by): &(ByteBuf, usize)| layer < *by && entry.position.starts_with(key);
            if self.cleared.as_ref().is_some_and(hides) {
                continue;
            } else if entry.change == BackupChange::Cleared {
                self.cleared = Some((entry.position.clone(), layer));
            }
            let exists =
                matches!(&entry.change, BackupChange::Contents(contents) if !contents.is_empty());
            if exists || self.removals == Removals::Kept {
                return Ok(Some(entry));
            }
        }
    }

    /// Consumes the smallest position from all readers. Returns the newest layer's index and entry.
    fn take_first(&mut self) -> Option<(usize, BackupEntry)> {
        let heads = self.readers.iter().enumerate().rev();
        let heads =
            heads.filter_map(|(layer, reader)| Some((layer, &reader.head.as_ref()?.position)));
        let (layer, _) = heads.min_by_key(|&(_, position)| position)?;
        let entry = self.readers[layer].head.take()?;
        for reader in &mut self.readers {
            reader.head.take_if(|head| head.position == entry.position);
        }
        Some((layer, entry))
    }
}

impl Reader {
    async fn fill(&mut self, repository: &Repository) -> Result<(), Error> {
        while self.head.is_none() {
            if self.entries.position() < self.entries.get_ref().len() as u64 {
                let entry = rmp_serde::from_read(&mut self.entries).ok();
                self.head = Some(entry.ok_or_else(|| Error::Damaged(self.name.clone()))?);
            } else if let Some(chunk) = self.chunks.next() {
                self.entries = Cursor::new(repository.get(&chunk.name).await?);
                self.name = chunk.name;
            } else {
                break;
            }
        }
        Ok(())
    }
}
