//! Encodes messages between nodes.
//!
//! ```text
//!   message = u8 version (1) | MessagePack of the request or reply, as compact arrays
//! ```
//!
//! Rows, clocks, events and keys have their own canonical encoding inside of a message. Any bytes
//! from a peer decode to a message or to a [`MessageError`].
//!
//! Later versions add fields at the end of a struct. A new field of a request is left out while it
//! has its default, because an older node refuses a request with a field that it does not know. New
//! fields of a reply are ignored.

use serde::Serialize;
use serde::de::DeserializeOwned;

use wire::{Lenient, MessagePack, trailing_bytes};

/// Why a message could not be decoded. The message is ignored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// There are no bytes.
    #[error("an empty message")]
    Empty,
    /// This build does not support the version of the peer.
    #[error("message version {found} is not known here, {VERSION} is")]
    UnknownVersion { found: u8 },
    /// The body is not a valid encoding of the message.
    #[error("a malformed message: {reason}")]
    Malformed { reason: String },
}

/// Encodes a message.
///
/// # Errors
/// Never for the messages of this module; only the encoder's signature is fallible.
pub fn encode<T: Serialize>(message: &T) -> Result<Vec<u8>, MessageError> {
    encode_after(&[], message)
}

/// Encodes a message behind a header.
pub fn encode_after<T: Serialize>(header: &[u8], message: &T) -> Result<Vec<u8>, MessageError> {
    // Enough for the write of a small map, such as a Redis string.
    let mut bytes = Vec::with_capacity(1_024);
    bytes.extend_from_slice(header);
    bytes.push(VERSION);
    match rmp_serde::encode::write(&mut bytes, message) {
        Ok(()) => Ok(bytes),
        Err(error) => Err(MessageError::Malformed {
            reason: error.to_string(),
        }),
    }
}

/// Decodes a request.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, MessageError> {
    decode_by(bytes, |deserializer| T::deserialize(deserializer))
}

/// Decodes a reply. Fields that a newer node has added are ignored.
pub fn decode_reply<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, MessageError> {
    decode_by(bytes, |deserializer| T::deserialize(Lenient(deserializer)))
}

fn decode_by<T>(
    bytes: &[u8],
    deserialize: impl FnOnce(&mut MessagePack<'_>) -> Result<T, rmp_serde::decode::Error>,
) -> Result<T, MessageError> {
    let (&version, rest) = bytes.split_first().ok_or(MessageError::Empty)?;
    if version != VERSION {
        return Err(MessageError::UnknownVersion { found: version });
    }
    let malformed = |reason| MessageError::Malformed { reason };
    let mut deserializer = MessagePack::from_read_ref(rest);
    let message = deserialize(&mut deserializer).map_err(|error| malformed(error.to_string()))?;
    match trailing_bytes(&mut deserializer, rest) {
        0 => Ok(message),
        count => Err(malformed(format!("{count} bytes too many"))),
    }
}

const VERSION: u8 = 1;

#[cfg(test)]
mod tests;
