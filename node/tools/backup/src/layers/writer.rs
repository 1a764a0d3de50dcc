//! Writes a layer, chunk by chunk.

use crate::error::Error;
use crate::repository::{BackupId, Chunk, Layer, Repository};
use starling::wire::BackupEntry;

/// Encodes sorted entries, and uploads each chunk when full.
pub(crate) struct LayerWriter<'a> {
    repository: &'a Repository,
    run: BackupId,
    chunks: Layer,
    /// The encoded entries of the next chunk.
    entries: Vec<u8>,
    first_token: u64,
}

impl<'a> LayerWriter<'a> {
    pub(crate) fn new(repository: &'a Repository, run: BackupId) -> Self {
        Self {
            repository,
            run,
            chunks: Vec::new(),
            entries: Vec::new(),
            first_token: 0,
        }
    }

    /// Appends an entry. Entries must be added in ascending order of position.
    pub(crate) async fn add(&mut self, entry: &BackupEntry) -> Result<(), Error> {
        if self.entries.is_empty() {
            self.first_token = entry.token();
        }
        let encoded = rmp_serde::encode::write(&mut self.entries, entry);
        encoded.map_err(|error| Error::Storage(error.to_string()))?;
        if self.entries.len() >= CHUNK_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    pub(crate) async fn finish(mut self) -> Result<Layer, Error> {
        self.flush().await.map(|()| self.chunks)
    }

    async fn flush(&mut self) -> Result<(), Error> {
        if !self.entries.is_empty() {
            let (name, bytes) = self.repository.put_chunk(self.run, &self.entries).await?;
            self.chunks.push(Chunk {
                name,
                bytes,
                first_token: self.first_token,
            });
            self.entries.clear();
        }
        Ok(())
    }
}

const CHUNK_BYTES: usize = if cfg!(test) { 256 } else { 2 << 20 };
