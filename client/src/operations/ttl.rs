//! The times to live that a write asks for.

use std::time::Duration;

use crate::error::{Error, ErrorKind};
use wire::{Expiry, NO_TTL};

/// The time to live of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ttl {
    /// The bucket's default.
    Default,
    Set(Duration),
    IfNone(Duration),
    Never,
    /// That of the value which the write replaces.
    Keep,
}

type EncodedTtl = (Option<u64>, Option<Expiry>);

impl Ttl {
    /// Returns the time to live of the request, and the change that each of its keys needs beside
    /// that.
    pub(super) fn encode(self, of_elements: Option<Duration>) -> Result<EncodedTtl, Error> {
        let of_elements = of_elements.map(ttl_ms).transpose()?;
        let expiry = match self {
            Self::Default => Expiry::Default,
            Self::Set(ttl) => Expiry::After(ttl_ms(ttl)?),
            Self::IfNone(ttl) => Expiry::IfNone(ttl_ms(ttl)?),
            Self::Never => Expiry::Never,
            Self::Keep => Expiry::Keep,
        };
        Ok(match (expiry, of_elements) {
            (Expiry::Default, None) => (None, None),
            (Expiry::After(ttl_ms), None) => (Some(ttl_ms), None),
            (Expiry::Never, None) => (Some(NO_TTL), None),
            _ => (of_elements, Some(expiry)),
        })
    }
}

/// Returns a time to live in milliseconds.
pub(crate) fn ttl_ms(ttl: Duration) -> Result<u64, Error> {
    match u64::try_from(ttl.as_millis()) {
        Ok(ms) if ms > 0 && ms != NO_TTL => Ok(ms),
        _ => Err(Error::local(ErrorKind::BadRequest, BAD_TTL)),
    }
}

const BAD_TTL: &str = "a time to live must be 1 ms to 10 years; nothing was sent: choose another \
                       time to live, or none";
