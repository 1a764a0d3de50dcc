//! The stored form of a row.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::SourceError;
use crate::base::keys::RowKey;
use crate::base::messages::KeyedRow;
use crate::mutants::mutant;
use crdt::codec::DecodeError;
use crdt::{Context, Row};

/// Encodes a row as it is stored: its canonical bytes, and a checksum of key and bytes, big endian.
/// The checksum finds damage wherever it happened, on the disk, in memory or on the way.
pub fn encode_row(key: &[u8], row: &Row) -> Vec<u8> {
    let mut bytes = row.encode();
    bytes.extend_from_slice(&checksum(key, &bytes).to_be_bytes());
    bytes
}

/// Reads the stored form of a row.
pub fn decode_row(key: &[u8], stored: &[u8]) -> Result<Row, SourceError> {
    let Some((bytes, sum)) = stored.split_last_chunk::<8>() else {
        return Err(SourceError::corrupt(
            key,
            DecodeError::Truncated { field: "checksum" },
        ));
    };
    if u64::from_be_bytes(*sum) != checksum(key, bytes) {
        mutant!(QuarantineSkipped => return Ok(Row::default()));
        return Err(SourceError::corrupt(key, "the checksum does not match"));
    }
    Row::decode(bytes).map_err(|error| SourceError::corrupt(key, error))
}

/// Reads a row with its key.
pub fn decode_keyed(key: &[u8], stored: &[u8]) -> Result<KeyedRow, SourceError> {
    let row = decode_row(key, stored)?;
    let key = RowKey::decode(key).map_err(|error| SourceError::corrupt(key, error))?;
    Ok(KeyedRow { key, row })
}

fn checksum(key: &[u8], bytes: &[u8]) -> u64 {
    xxh3_64_with_seed(bytes, xxh3_64_with_seed(key, 0))
}

/// Returns the context that covers exactly the versions of a row.
pub(crate) fn versions_of(row: &Row) -> Context {
    let mut context = Context::default();
    row.versions().keys().for_each(|&dot| context.insert(dot));
    context
}
