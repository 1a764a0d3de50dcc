//! Keys that expire as a whole. Older nodes know none of this.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// How the default time to live applies in a bucket whose keys expire as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KeyExpiry {
    /// It counts from the write that creates the key.
    Fixed,
    /// Each write starts it again, unless the key has more time left or does not expire.
    Renewed,
}

/// A change of a key's time to live. Times to live are in milliseconds, and count from the first
/// try of the write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expiry {
    /// It is as if the write had not asked for one: the bucket's default applies.
    Default,
    /// The key gets this one.
    After(u64),
    /// The key gets this one if it has none.
    IfNone(u64),
    /// The key gets this one if it has less time left.
    AtLeast(u64),
    /// The key expires at this time, in milliseconds since the Unix epoch.
    At(u64),
    /// The key does not expire.
    Never,
}

impl Expiry {
    /// Returns its time to live, if it has one.
    #[must_use]
    pub fn ttl_ms(self) -> Option<u64> {
        match self {
            Self::After(ttl_ms) | Self::IfNone(ttl_ms) | Self::AtLeast(ttl_ms) => Some(ttl_ms),
            Self::Default | Self::At(_) | Self::Never => None,
        }
    }
}

impl KeyExpiry {
    /// Returns its name.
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
