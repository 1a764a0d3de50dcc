//! Non-generic entry points for decoding requests and responses. These two decoders are large, so
//! instantiating both here saves every dependent crate from compiling its own copy.

use super::codec::{self, WireError};
use super::{Request, Response};

impl Request {
    /// Decodes a request from all of `bytes`.
    ///
    /// # Errors
    /// If the bytes are not exactly one request in this version.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        codec::decode(bytes)
    }
}

impl Response {
    /// Decodes a response from all of `bytes`. Fields that a newer node has added are ignored.
    ///
    /// # Errors
    /// If the bytes are not exactly one response in this version.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        codec::decode_response(bytes)
    }
}
