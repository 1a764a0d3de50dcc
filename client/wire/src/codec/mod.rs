//! The encoding of messages, version 1.
//!
//! ```text
//!   +---------+------------------------------------------------------------+
//!   | version | MessagePack: structs are arrays in field order, a variant  |
//!   |   0x01  | with content is a map of one entry {name: content}         |
//!   +---------+------------------------------------------------------------+
//! ```
//!
//! Decoding any bytes results in a message or in a [`WireError`]. Memory grows with the bytes
//! received, never with a length that they claim.
//!
//! Later versions add fields at the end of a struct. A node refuses a request with a field that it
//! does not know, because the sender asks for something that the node cannot do. In a response,
//! unknown fields are ignored.

mod lenient;
#[cfg(test)]
mod tests;

pub use self::lenient::Lenient;

use bytes::{BufMut, BytesMut};
use rmp_serde::decode::{Error as DecodeError, ReadRefReader};
use rmp_serde::{Deserializer, Serializer};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::limits::{MAX_MESSAGE, MAX_RESPONSE};

/// The version byte of messages. No other version is accepted.
pub const VERSION: u8 = 1;

/// Why a message cannot be decoded or encoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum WireError {
    /// The message is empty.
    #[error("the message is empty; nothing was done: the sender is faulty")]
    Empty,
    /// The message has another version.
    #[error(
        "the message has version {found} and this side reads {VERSION}; nothing was done: upgrade \
         the older side"
    )]
    UnknownVersion {
        /// The version of the message.
        found: u8,
    },
    /// The message is larger than its limit, such as [`MAX_MESSAGE`].
    #[error("a message of {size} bytes exceeds the limit of {limit}; it was refused: split it")]
    TooLarge {
        /// The size in bytes.
        size: usize,
        /// The limit.
        limit: usize,
    },
    /// The bytes are not MessagePack of the expected type.
    #[error("the message is malformed ({reason}); nothing was done: the sender is newer or faulty")]
    Malformed {
        /// The error of the decoder.
        reason: String,
    },
    /// There are bytes after the message.
    #[error(
        "the message has {count} trailing bytes; nothing was done: the sender is newer or faulty"
    )]
    TrailingBytes {
        /// The number of bytes.
        count: usize,
    },
    /// The message cannot be encoded as MessagePack.
    #[error("the message cannot be encoded ({reason}); nothing was sent: this is a bug")]
    Unencodable {
        /// The error of the encoder.
        reason: String,
    },
}

/// Appends a message to `buffer`. After an error the buffer is unchanged.
///
/// # Errors
/// If the message exceeds [`MAX_MESSAGE`], or MessagePack cannot express it.
pub fn encode(message: &impl Serialize, buffer: &mut BytesMut) -> Result<(), WireError> {
    encode_within(message, MAX_MESSAGE, buffer)
}

/// Like [`encode`], for a message of at most `limit` bytes.
///
/// # Errors
/// If the message exceeds the limit, or MessagePack cannot express it.
pub fn encode_within(
    message: &impl Serialize,
    limit: usize,
    buffer: &mut BytesMut,
) -> Result<(), WireError> {
    let start = buffer.len();
    buffer.put_u8(VERSION);
    let written = message.serialize(&mut Serializer::new((&mut *buffer).writer()));
    let size = buffer.len().saturating_sub(start);
    let outcome = match written {
        Err(error) => Err(WireError::Unencodable {
            reason: error.to_string(),
        }),
        Ok(()) if size > limit => Err(WireError::TooLarge { size, limit }),
        Ok(()) => Ok(()),
    };
    if outcome.is_err() {
        buffer.truncate(start);
    }
    outcome
}

/// Returns the MessagePack of one of Starling's own types, without a version or a size limit.
///
/// # Panics
/// If the type's `Serialize` fails, which none of Starling's does. So a user's type must not be
/// passed. Any bytes in place of the panic could be stored or sent.
#[must_use]
#[expect(clippy::expect_used, reason = "only a bug can make it fail")]
pub fn encode_own(value: &(impl Serialize + ?Sized)) -> Vec<u8> {
    rmp_serde::to_vec(value).expect("MessagePack can express Starling's own types")
}

/// Decodes a request from all of `bytes`.
///
/// # Errors
/// If the bytes are not exactly one message of type `T` in this version.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, WireError> {
    decode_by(bytes, MAX_MESSAGE, |deserializer| {
        T::deserialize(deserializer)
    })
}

/// Decodes a response from all of `bytes`. Fields that a newer node has added are ignored.
///
/// # Errors
/// As for [`decode`].
pub fn decode_response<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, WireError> {
    decode_by(bytes, MAX_RESPONSE, |deserializer| {
        T::deserialize(Lenient(deserializer))
    })
}

fn decode_by<'a, T>(
    bytes: &'a [u8],
    limit: usize,
    deserialize: impl FnOnce(&mut MessagePack<'a>) -> Result<T, DecodeError>,
) -> Result<T, WireError> {
    if bytes.len() > limit {
        return Err(WireError::TooLarge {
            size: bytes.len(),
            limit,
        });
    }
    let (&version, rest) = bytes.split_first().ok_or(WireError::Empty)?;
    if version != VERSION {
        return Err(WireError::UnknownVersion { found: version });
    }
    let mut deserializer = Deserializer::from_read_ref(rest);
    deserializer.set_max_depth(MAX_DEPTH);
    let message = deserialize(&mut deserializer).map_err(|error| WireError::Malformed {
        reason: error.to_string(),
    })?;
    match trailing_bytes(&mut deserializer, rest) {
        0 => Ok(message),
        count => Err(WireError::TrailingBytes { count }),
    }
}

/// Returns how many bytes follow the message that `deserializer` has read from `bytes`.
pub fn trailing_bytes(deserializer: &mut MessagePack<'_>, mut bytes: &[u8]) -> usize {
    // A deserializer that reads in place does not expose its position, but fails at the end.
    if let Err(DecodeError::InvalidMarkerRead(_)) = bool::deserialize(deserializer) {
        return 0;
    }
    IgnoredAny::deserialize(&mut Deserializer::new(&mut bytes)).ok();
    bytes.len()
}

/// Reads MessagePack in place, without a copy of each string.
pub type MessagePack<'a> = Deserializer<ReadRefReader<'a, [u8]>>;

/// No valid message nests deeper. The limit protects the stack.
const MAX_DEPTH: usize = 32;
