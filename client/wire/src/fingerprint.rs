//! The fingerprint in the context token of a read: a hash of the versions that the read has shown.
//!
//! ```text
//!   token = u8 version, with the bit FINGERPRINTED | u64 fingerprint | what only nodes read
//! ```
//!
//! It travels in the token because clients of the first release refuse any further field in the
//! answer to a read.

/// The bit in the first byte of a token which says that a fingerprint follows.
pub const FINGERPRINTED: u8 = 0x10;

/// The fingerprint of a key that shows nothing.
pub const NOTHING_SHOWN: u64 = 0;

/// Returns the fingerprint in a context token. Only the read of a whole key has one, and only in a
/// cluster whose upgrade is finished.
#[must_use]
pub fn fingerprint_in(token: &[u8]) -> Option<u64> {
    let (version, rest) = token.split_first()?;
    let bytes = rest
        .first_chunk()
        .filter(|_| version & FINGERPRINTED != 0)?;
    Some(u64::from_be_bytes(*bytes))
}
