//! The fingerprint in the context token of a read: a hash of the versions that the read has shown.
//!
//! ```text
//!   token = u8 version, with the bit FINGERPRINTED | u64 fingerprint | what only nodes read
//! ```

/// The bit in the first byte of a token which says that a fingerprint follows.
pub const FINGERPRINTED: u8 = 0x10;

/// A bit without a meaning, which releases up to 0.7.0 set in the first byte of fingerprinted
/// tokens. Programs store tokens, so nodes accept it.
pub const HAS_FORMAT_7: u8 = 0x20;

/// The fingerprint of a key without visible versions.
pub const NOTHING_SHOWN: u64 = 0;

/// Returns the fingerprint in a context token. Only reads of a whole key produce a fingerprint.
#[must_use]
pub fn fingerprint_in(token: &[u8]) -> Option<u64> {
    let (version, rest) = token.split_first()?;
    let bytes = rest
        .first_chunk()
        .filter(|_| version & FINGERPRINTED != 0)?;
    Some(u64::from_be_bytes(*bytes))
}
