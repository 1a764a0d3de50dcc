//! A partition is stored as layers of entries sorted by position. As in an LSM tree, later layers
//! override earlier layers.
//!
//! An entry without contents removes a part, and a clear removes a whole key from earlier layers.
//! These are the only tombstones: the cluster has none.

mod merged;
#[cfg(test)]
mod tests;
mod writer;

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use crate::error::Error;
use crate::repository::{BackupId, Layer, Repository};
pub(crate) use merged::{Merged, Removals};
use ring::mutant;
use starling::wire::{BackupChange, BackupEntry};
pub(crate) use writer::LayerWriter;

/// An in-memory buffer that sorts incoming changes for the next layer.
#[derive(Debug, Clone, Default)]
pub struct Overlay {
    entries: BTreeMap<ByteBuf, BackupEntry>,
    bytes: usize,
}

impl Overlay {
    /// Adds a change, replacing any entry at the same position. A clear replaces all entries under
    /// its prefix.
    pub fn add(&mut self, entry: BackupEntry) {
        if entry.change == BackupChange::Cleared {
            let later = self
                .entries
                .range(entry.position.clone()..)
                .map(|(position, _)| position);
            let cleared: Vec<_> = later
                .take_while(|position| position.starts_with(&entry.position))
                .cloned()
                .collect();
            for position in cleared {
                self.entries.remove(&position);
            }
        }
        self.bytes += size_of::<BackupEntry>() + bytes_of(&entry);
        self.entries.insert(entry.position.clone(), entry);
    }

    /// Returns the changes in the order of their positions.
    pub fn entries(&self) -> impl Iterator<Item = &BackupEntry> {
        self.entries.values()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= OVERLAY_BYTES
    }

    /// Writes the buffered changes as a layer, and empties the buffer.
    pub(crate) async fn flush(&mut self, mut writer: LayerWriter<'_>) -> Result<Layer, Error> {
        for entry in std::mem::take(self).entries.values() {
            writer.add(entry).await?;
        }
        writer.finish().await
    }
}

/// Appends a layer, and compacts if the layers above the base are too many or too large. This
/// bounds the objects that a reader holds open, and keeps a backup within 1.5 times the size of its
/// base.
pub(crate) async fn push(
    repository: &Repository,
    run: BackupId,
    layers: &mut Vec<Layer>,
    layer: Layer,
) -> Result<(), Error> {
    if layer.is_empty() {
        return Ok(());
    }
    layers.push(layer);
    let bytes = |layers: &[Layer]| {
        layers
            .iter()
            .flatten()
            .map(|chunk| chunk.bytes)
            .sum::<u64>()
    };
    let (base, others) = layers.split_at(1);
    // Rewrite the base only if the upper layers are large. If merely numerous, merge just the upper
    // layers.
    let first = if bytes(others) > bytes(base) / 2 {
        0
    } else if layers.len() > MAX_LAYERS {
        1
    } else {
        return Ok(());
    };
    let mut merged = Merged::new(repository, &layers[first..], removals_above(first));
    let mut writer = LayerWriter::new(repository, run);
    while let Some(entry) = merged.next().await? {
        writer.add(&entry).await?;
    }
    let layer = writer.finish().await?;
    layers.truncate(first);
    layers.extend(Some(layer).filter(|layer| !layer.is_empty()));
    Ok(())
}

fn removals_above(layers: usize) -> Removals {
    mutant!(MergeDropsDeletes => return Removals::Applied);
    if layers == 0 {
        Removals::Applied
    } else {
        Removals::Kept
    }
}

/// Returns about how many bytes an entry takes in a message.
pub(crate) fn bytes_of(entry: &BackupEntry) -> usize {
    let contents = match &entry.change {
        BackupChange::Contents(contents) => &contents[..],
        _ => &[],
    };
    2 * entry.position.len()
        + contents
            .iter()
            .map(|content| content.edit.mutation.bytes())
            .sum::<usize>()
}

const MAX_LAYERS: usize = 8;
const OVERLAY_BYTES: usize = 8 << 20;
