//! The errors of reading the store.

use std::fmt;
use std::time::Duration;

use ring::VnodeId;

/// Why the store could not be read. The current batch is abandoned and nothing in it is
/// acknowledged. The vnodes restart from the store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    /// Reading failed.
    #[error("the store cannot be read: {reason}")]
    Unreadable {
        /// The error of the store.
        reason: String,
    },
    /// A stored value is damaged.
    #[error("the stored value of {key} is damaged: {reason}")]
    Corrupt {
        /// The vnode to quarantine, if known.
        vnode: Option<VnodeId>,
        key: String,
        reason: String,
    },
    /// A stored value is intact, but this release cannot interpret it: the value comes from another
    /// release or from a bug. The other owners have the same value.
    #[error("the stored value of {key} cannot be decoded: {reason}")]
    Senseless { key: String, reason: String },
}

impl SourceError {
    /// The error for a value under `key` that cannot be decoded.
    pub fn corrupt(key: &[u8], reason: impl fmt::Display) -> Self {
        Self::Corrupt {
            vnode: None,
            key: key.escape_ascii().to_string(),
            reason: reason.to_string(),
        }
    }

    pub(crate) fn senseless(key: &[u8], reason: impl fmt::Display) -> Self {
        Self::Senseless {
            key: key.escape_ascii().to_string(),
            reason: reason.to_string(),
        }
    }

    /// Reclassifies a persistent read error as corruption. The unreadable key is the first key that
    /// follows `after`.
    pub(crate) fn lasting(self, after: &[u8]) -> Self {
        match self {
            Self::Unreadable { reason } => {
                let key = match after {
                    [] => "some key".to_owned(),
                    _ => format!("some key after {}", after.escape_ascii()),
                };
                let seconds = PERMANENT_AFTER.as_secs();
                Self::Corrupt {
                    vnode: None,
                    key,
                    reason: format!("for {seconds} seconds it could not be read: {reason}"),
                }
            }
            Self::Corrupt { .. } | Self::Senseless { .. } => self,
        }
    }

    /// Maps a read error that may be transient to `Ok(None)`.
    ///
    /// # Errors
    /// Every other error.
    pub(crate) fn unless_unreadable<T>(done: Result<T, Self>) -> Result<Option<T>, Self> {
        match done {
            Ok(done) => Ok(Some(done)),
            Err(Self::Unreadable { .. }) => Ok(None),
            Err(error @ (Self::Corrupt { .. } | Self::Senseless { .. })) => Err(error),
        }
    }

    /// Adds the vnode in which the error occurred.
    pub(crate) fn within(self, id: VnodeId) -> Self {
        match self {
            Self::Corrupt { key, reason, .. } => Self::Corrupt {
                vnode: Some(id),
                key,
                reason,
            },
            Self::Unreadable { .. } | Self::Senseless { .. } => self,
        }
    }
}

/// After this long without a success a read error counts as permanent.
pub(crate) const PERMANENT_AFTER: Duration = Duration::from_secs(10);
