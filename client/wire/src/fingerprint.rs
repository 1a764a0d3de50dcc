//! The fingerprint in the context token of a read: a hash of the versions that the read has shown.
//!
//! ```text
//!   token = u8 version, with the bit FINGERPRINTED | u64 fingerprint | what only nodes read
//! ```
//!
//! The fingerprint is embedded in the token because clients of the first release reject additional
//! fields in a read response.

/// The bit in the first byte of a token which says that a fingerprint follows.
pub const FINGERPRINTED: u8 = 0x10;

/// The bit in the first byte of a fingerprinted token which says that the cluster has format 7.
/// Saving a document thus learns from its own read which writes the nodes accept, however recent
/// the upgrade.
pub const HAS_FORMAT_7: u8 = 0x20;

/// The fingerprint of a key without visible versions.
pub const NOTHING_SHOWN: u64 = 0;

/// Returns the fingerprint in a context token. Only reads of a whole key produce a fingerprint, and
/// only in a cluster whose upgrade is finished.
#[must_use]
pub fn fingerprint_in(token: &[u8]) -> Option<u64> {
    let (version, rest) = token.split_first()?;
    let bytes = rest
        .first_chunk()
        .filter(|_| version & FINGERPRINTED != 0)?;
    Some(u64::from_be_bytes(*bytes))
}

/// Returns whether a token comes from the read of a whole key, in a cluster that has format 7.
#[must_use]
pub fn has_format_7(token: &[u8]) -> bool {
    token
        .first()
        .is_some_and(|version| version & HAS_FORMAT_7 != 0)
}
