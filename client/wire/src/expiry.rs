//! Expiry of whole keys.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{Failure, FailureCode, FailureKind, Outcome};

/// How the default time to live applies in a bucket whose keys expire as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KeyExpiry {
    /// The time to live counts from the write that creates the key.
    Fixed,
    /// Each write restarts the time to live, unless the key has more time left or does not expire.
    Renewed,
}

/// A change of a key's time to live. Times to live are in milliseconds, and count from the first
/// try of the write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expiry {
    /// Applies the bucket's default, as if the write had specified no time to live.
    Default,
    /// Sets the time to live.
    After(u64),
    /// Sets the time to live only if the key has none.
    IfNone(u64),
    /// Sets the time to live only if the key would otherwise expire sooner.
    AtLeast(u64),
    /// The key expires at this time, in milliseconds since the Unix epoch.
    At(u64),
    /// The key does not expire.
    Never,
    /// The put of a value expires when the value that it replaces would have, in any bucket. A new
    /// key gets the bucket's default.
    Keep,
}

impl Expiry {
    /// Returns the relative time to live, for the variants that specify a duration.
    #[must_use]
    pub fn ttl_ms(self) -> Option<u64> {
        match self {
            Self::After(ttl_ms) | Self::IfNone(ttl_ms) | Self::AtLeast(ttl_ms) => Some(ttl_ms),
            Self::Default | Self::At(_) | Self::Never | Self::Keep => None,
        }
    }
}

impl Failure {
    /// Returns the refusal of an update that would remove the time to live of its value.
    #[doc(hidden)]
    #[must_use]
    pub fn value_expires() -> Self {
        let message = "the value has a time to live, which this update would remove; nothing was \
            written: add `keep_ttl`, `ttl` or `no_ttl` to the update";
        Self {
            kind: FailureKind::BadRequest,
            outcome: Outcome::NotApplied,
            message: message.to_owned(),
            retry_after_ms: 0,
            code: Some(FailureCode::VALUE_EXPIRES),
            key: None,
            is_final: false,
        }
    }
}

impl KeyExpiry {
    /// Returns `fixed` or `renewed`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Fixed => "fixed",
            Self::Renewed => "renewed",
        }
    }
}

impl fmt::Display for KeyExpiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The text is not the name of a [`KeyExpiry`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the expiry of keys is `fixed` or `renewed`")]
pub struct UnknownKeyExpiry;

impl FromStr for KeyExpiry {
    type Err = UnknownKeyExpiry;

    fn from_str(text: &str) -> Result<Self, UnknownKeyExpiry> {
        let mut all = [Self::Fixed, Self::Renewed].into_iter();
        all.find(|expiry| expiry.name() == text)
            .ok_or(UnknownKeyExpiry)
    }
}
