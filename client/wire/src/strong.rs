//! Requests for strong keys and leases. Older nodes do not know them.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::limits::{LimitError, MAX_VALUE, validate_bucket_name};
use super::requests::{Key, OperationId};

/// The shortest time to live of a lease, in milliseconds: a second.
pub const MIN_LEASE_MS: u32 = 1_000;
/// The longest one: an hour.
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
    /// What to do.
    pub action: StrongAction,
    /// The id of a write, the same in all retries. For a lease it names the acquisition.
    pub operation: OperationId,
    /// Milliseconds since a write was first tried, by the client's monotonic clock.
    pub age_ms: u64,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
}

/// What a [`StrongRequest`] does.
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
        /// The time to live of the value, in milliseconds. Older nodes refuse it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u32>,
        /// What `ttl_ms` cannot say. That is then only a placeholder. Older nodes refuse it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        extended_ttl: Option<StrongTtl>,
    },
    /// Works on the lease.
    Lease(LeaseAction),
}

/// When the value of a write expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongTtl {
    /// After so many milliseconds.
    After(u64),
    /// When the value that it replaces would have, if at all.
    Keep,
}

/// What must hold for a write to be applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Precondition {
    /// Nothing.
    None,
    /// The key has no value.
    Absent,
    /// The key has a value with this version.
    Version(u64),
}

/// What is done with a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseAction {
    /// Takes the lease if it is free. Sent again, it keeps the lease or the place in the queue.
    Acquire {
        /// For how long after this request, in milliseconds.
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
    /// Only reads who holds it.
    Show,
}

/// The answer to a [`StrongRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrongResponse {
    /// What a key holds.
    Entry {
        /// Its value, if it has one.
        value: Option<ByteBuf>,
        /// The version of the value; 0 without one.
        version: u64,
        /// The milliseconds that the value has left, if it expires.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u32>,
        /// The same, if they do not fit into `ttl_ms`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        long_ttl_ms: Option<u64>,
    },
    /// The outcome of a write.
    Written {
        /// Whether its condition held.
        is_applied: bool,
        /// The version of the key right afterwards; 0 without a value.
        version: u64,
        /// Whether an earlier attempt had decided this.
        is_repeated: bool,
    },
    /// Who holds a lease now.
    Lease {
        /// `None` if nobody does.
        holder: Option<LeaseHolder>,
        /// Whether it is the acquisition that has asked.
        is_own: bool,
    },
}

/// The holder of a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseHolder {
    /// Its fencing token, which is greater than that of every earlier holder.
    pub fencing_token: u64,
    /// What it has said about itself.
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

    /// Returns whether it changes nothing.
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

    /// Returns what it does, in one word.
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
    /// Returns whether it holds for a key with this version, which is 0 without a value.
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
