//! Operation ids, by which a retry is recognised.

use std::fmt;

use crate::codec::{DecodeError, Decoder, Encoder};

/// The id of one operation of one client. All of its retries carry the same id (the completion
/// records of RIFL, SOSP'15).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpId {
    /// The client: a random number, drawn when it started.
    pub client: u128,
    /// The client's sequence number for the operation.
    pub sequence: u64,
}

impl OpId {
    /// The length of an encoded operation id in bytes.
    pub const LENGTH: usize = 24;

    /// Appends 24 bytes. Encoded ids sort like operation ids.
    pub fn encode(self, encoder: &mut Encoder) {
        encoder.u128(self.client);
        encoder.u64(self.sequence);
    }

    /// Reads an operation id that [`OpId::encode`] wrote.
    ///
    /// # Errors
    /// When the input ends.
    pub fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            client: decoder.u128("operation's client")?,
            sequence: decoder.u64("operation's sequence")?,
        })
    }
}

impl fmt::Display for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}#{}", self.client >> 96, self.sequence)
    }
}
