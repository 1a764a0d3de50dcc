//! Requests for strong keys and leases.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::limits::{LimitError, MAX_VALUE, validate_bucket_name};
use super::requests::{Key, OperationId};

/// The shortest time to live of a lease, in milliseconds: a second.
pub const MIN_LEASE_MS: u32 = 1_000;
/// The longest time to live of a lease, in milliseconds: an hour.
pub const MAX_LEASE_MS: u32 = 3_600_000;
/// The longest time to live of a strong key that all releases accept, in milliseconds: a day.
pub const MAX_STRONG_TTL_MS: u32 = 86_400_000;
/// The longest [`StrongTtl`], in milliseconds: 366 days.
pub const MAX_LONG_STRONG_TTL_MS: u64 = 366 * 86_400_000;

/// The longest note of a lease in bytes: 256.
pub const MAX_LEASE_NOTE: usize = 256;

/// One linearizable operation on a strong key or a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrongRequest {
    /// The bucket's name.
    pub bucket: String,
    /// The key, or the name of the lease. A key and a lease of one name are independent.
    pub key: Key,
    /// The operation to perform.
    pub action: StrongAction,
    /// The id of a write, the same in all retries. For a lease it names the acquisition.
    pub operation: OperationId,
    /// Milliseconds since a write was first tried, by the client's monotonic clock.
    pub age_ms: u64,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
}

/// The operation of a [`StrongRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongAction {
    /// Reads the key.
    Get,
    /// Writes the key if a condition holds.
    Write {
        /// The new value. `None` deletes the key.
        value: Option<ByteBuf>,
        /// The condition.
        condition: Precondition,
        /// The time to live of the value, in milliseconds.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u32>,
        /// An expiry that `ttl_ms` cannot express. If set, `ttl_ms` is only a placeholder.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        extended_ttl: Option<StrongTtl>,
    },
    /// Works on the lease.
    Lease(LeaseAction),
}

/// When the value of a write expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongTtl {
    /// After this many milliseconds.
    After(u64),
    /// Keeps the expiry of the replaced value, if any.
    Keep,
}

/// The condition under which a write is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Precondition {
    /// The write is unconditional.
    None,
    /// The key has no value.
    Absent,
    /// The key has a value with this version.
    Version(u64),
}

/// An operation on a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseAction {
    /// Acquires the lease if free. Repeating the request keeps the lease or the place in the queue.
    Acquire {
        /// The lease's duration from this request, in milliseconds.
        ttl_ms: u32,
        /// A note about the holder, which other clients can see.
        note: String,
        /// How long the node may hold the answer back while another client is ahead. With `None`
        /// the client does not join the queue.
        wait_ms: Option<u32>,
    },
    /// Extends the lease, unless it has ended.
    Renew,
    /// Gives up the lease, or the place in the queue.
    Release,
    /// Returns the current holder without changing the lease.
    Show,
}

/// The answer to a [`StrongRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongResponse {
    /// The result of reading a key.
    Entry {
        /// The key's value, if any.
        value: Option<ByteBuf>,
        /// The value's version, or 0 if the key has no value.
        version: u64,
        /// The value's remaining time to live in milliseconds, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u32>,
        /// The remaining time to live, if too large for `ttl_ms`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        long_ttl_ms: Option<u64>,
    },
    /// The outcome of a write.
    Written {
        /// Whether the precondition held.
        is_applied: bool,
        /// The version of the key right afterwards; 0 without a value.
        version: u64,
        /// Whether an earlier attempt had decided this.
        is_repeated: bool,
    },
    /// Who holds a lease now.
    Lease {
        /// The holder, or `None` if the lease is free.
        holder: Option<LeaseHolder>,
        /// Whether the requesting acquisition holds the lease.
        is_own: bool,
    },
}

/// The holder of a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseHolder {
    /// The holder's fencing token, which is greater than that of every earlier holder.
    pub fencing_token: u64,
    /// The note that the holder passed when acquiring the lease.
    pub note: String,
    /// How many clients wait for the lease.
    pub waiters: u32,
}

impl StrongRequest {
    /// Checks the sizes and the bucket's name.
    ///
    /// # Errors
    /// The first limit that is exceeded.
    pub fn check(&self) -> Result<(), LimitError> {
        validate_bucket_name(&self.bucket)?;
        self.key.check()?;
        let (what, size, limit) = match &self.action {
            StrongAction::Write {
                value: Some(value), ..
            } => ("the value has too many bytes", value.len(), MAX_VALUE),
            StrongAction::Lease(LeaseAction::Acquire { note, .. }) => {
                ("the note has too many bytes", note.len(), MAX_LEASE_NOTE)
            }
            StrongAction::Get | StrongAction::Write { .. } | StrongAction::Lease(_) => {
                return Ok(());
            }
        };
        (size <= limit)
            .then_some(())
            .ok_or(LimitError::TooLarge { what, size, limit })
    }
}

impl StrongAction {
    /// Returns when the value of a write expires; `None` for never.
    #[must_use]
    pub fn ttl(&self) -> Option<StrongTtl> {
        match self {
            Self::Write {
                ttl_ms,
                extended_ttl,
                ..
            } => extended_ttl.or(ttl_ms.map(|ttl_ms| StrongTtl::After(ttl_ms.into()))),
            Self::Get | Self::Lease(_) => None,
        }
    }

    /// Sets when the value of a write expires, in the form that most releases understand.
    pub fn set_ttl(&mut self, ttl: StrongTtl) {
        let short_ms = match ttl {
            StrongTtl::After(ttl_ms) => u32::try_from(ttl_ms).ok(),
            StrongTtl::Keep => None,
        };
        let short_ms = short_ms.filter(|&ttl_ms| ttl_ms <= MAX_STRONG_TTL_MS);
        if let Self::Write {
            ttl_ms,
            extended_ttl,
            ..
        } = self
        {
            *ttl_ms = short_ms.or(Some(u32::MAX));
            *extended_ttl = short_ms.is_none().then_some(ttl);
        }
    }

    /// Returns whether the action is read-only.
    #[must_use]
    pub fn is_read(&self) -> bool {
        matches!(self, Self::Get | Self::Lease(LeaseAction::Show))
    }

    /// Returns how long the node may hold its answer back.
    #[must_use]
    pub fn wait(&self) -> Duration {
        match self {
            Self::Lease(action) => action.wait(),
            Self::Get | Self::Write { .. } => Duration::ZERO,
        }
    }

    /// Returns a short label for the type of action.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Get => "strong_read",
            Self::Write { .. } => "strong_write",
            Self::Lease(_) => "lease",
        }
    }
}

impl LeaseAction {
    /// Returns how long the node may hold its answer back.
    #[must_use]
    pub fn wait(&self) -> Duration {
        match self {
            Self::Acquire { wait_ms, .. } => Duration::from_millis(wait_ms.unwrap_or(0).into()),
            Self::Renew | Self::Release | Self::Show => Duration::ZERO,
        }
    }
}

impl Precondition {
    /// Evaluates the precondition against a key's version, which is 0 if the key has no value.
    #[must_use]
    pub fn holds_for(self, version: u64) -> bool {
        match self {
            Self::None => true,
            Self::Absent => version == 0,
            Self::Version(expected) => version == expected && version != 0,
        }
    }
}

impl StrongResponse {
    /// Returns the milliseconds that the value of an entry has left, if it expires.
    #[must_use]
    pub fn ttl_ms(&self) -> Option<u64> {
        match self {
            Self::Entry {
                ttl_ms,
                long_ttl_ms,
                ..
            } => long_ttl_ms.or(ttl_ms.map(u64::from)),
            Self::Written { .. } | Self::Lease { .. } => None,
        }
    }

    /// Returns the fencing token, if the acquisition that has asked holds the lease.
    #[must_use]
    pub fn own_token(&self) -> Option<u64> {
        match self {
            Self::Lease {
                holder: Some(holder),
                is_own: true,
            } => Some(holder.fencing_token),
            _ => None,
        }
    }
}
