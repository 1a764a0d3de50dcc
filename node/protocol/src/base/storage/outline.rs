//! The outline of a row, which a store caches when the whole row is too large to cache.

use crdt::Row;

/// A row without its bodies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outline {
    /// The row with empty bodies.
    pub row: Row,
    /// The length of the shortest body that was left out.
    pub shortest_body: usize,
    /// The length of the whole row in its stored form.
    pub length: usize,
}

impl Outline {
    /// Returns the outline of a row in its stored form. The checksum is not checked.
    pub fn of(stored: &[u8]) -> Option<Self> {
        let (bytes, _) = stored.split_last_chunk::<8>()?;
        let (row, shortest_body) = Row::decode_outline(bytes).ok()?;
        Some(Self {
            row,
            shortest_body,
            length: stored.len(),
        })
    }

    /// Encodes the outline in native byte order, for an in-process cache only.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.row.encode();
        bytes.extend_from_slice(&self.shortest_body.to_ne_bytes());
        bytes.extend_from_slice(&self.length.to_ne_bytes());
        bytes
    }

    /// Decodes the result of [`Outline::encode`].
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (bytes, length) = bytes.split_last_chunk()?;
        let (row, shortest_body) = bytes.split_last_chunk()?;
        Some(Self {
            row: Row::decode(row).ok()?,
            shortest_body: usize::from_ne_bytes(*shortest_body),
            length: usize::from_ne_bytes(*length),
        })
    }
}
