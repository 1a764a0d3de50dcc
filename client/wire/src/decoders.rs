//! The decoders of requests and responses. A generic decoder is compiled by each crate that calls
//! it, and those of these two types are large. So they are called here, once.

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
