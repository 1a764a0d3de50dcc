//! Access rules: rights, quotas and revoked keys, and the requests that show and change them.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{KeyId, Role, validate_bucket_name};
use ring::ClusterId;

/// Something that a client may be allowed to do. No right includes another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Right {
    /// Read, scan, list and inspect the keys of a bucket.
    Read,
    /// Change and delete the keys of a bucket.
    Write,
    /// Create a bucket.
    Manage,
    /// See the state of the nodes and the ring, without any data. It concerns no bucket.
    Monitor,
    /// Take backups, which read the keys and properties of all buckets.
    Backup,
}

/// A pattern for bucket names: an exact name, or a prefix followed by `*`, such as `shop-*`. `*`
/// alone matches all buckets.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct BucketPattern(String);

/// A request about the access rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessRequest {
    /// Returns the rules, as [`AccessList`].
    List,
    /// Returns the grant that gives a client a right, as [`AccessCheck`].
    Check {
        /// The client's name.
        client: String,
        /// The right.
        right: Right,
        /// The bucket's name. It does not matter for [`Right::Monitor`].
        bucket: String,
    },
    /// Returns the requests that this node has seen and the rules do not allow, as [`AccessAudit`].
    Audit,
    /// Changes the rules, and returns [`Confirmation`].
    Change(AccessChange),
}

/// An idempotent change to the access rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessChange {
    /// Gives a client rights.
    Grant(Grant),
    /// Revokes rights. Refused if a wider pattern would still grant any of these rights.
    Revoke(Grant),
    /// Sets whether requests that the rules do not allow are refused.
    Enforce(bool),
    /// Sets the quota of a client.
    Limit {
        /// The client's name, or [`EVERY_CLIENT`] for each client without a quota of its own.
        client: String,
        /// The quota. `None` removes it.
        quota: Option<Quota>,
    },
    /// Permanently revokes a public key.
    RevokeKey {
        /// The key.
        key: CertifiedKey,
        /// Whether to proceed even if a running node uses the key. That node is then disconnected.
        accepts_outage: bool,
    },
}

/// Gives a client every listed right on every matching bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The client's name.
    pub client: String,
    /// The rights.
    pub rights: Vec<Right>,
    /// The buckets. [`Right::Monitor`] and [`Right::Backup`] need none.
    pub buckets: Vec<BucketPattern>,
}

/// A client's rate limits, which each node enforces separately. The default has no limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Quota {
    /// Requests per second. 0 for no limit.
    pub requests_per_second: u64,
    /// Bytes per second, of requests and responses together. 0 for no limit.
    pub bytes_per_second: u64,
}

/// A public key and the identity in its certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertifiedKey {
    /// The key.
    pub id: KeyId,
    /// The cluster that the certificate names.
    pub cluster: ClusterId,
    /// The holder of the key.
    pub holder: Role,
}

/// The answering node's copy of the access rules.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessList {
    /// Whether requests that the rules do not allow are refused.
    pub is_enforced: bool,
    /// The grants, one for each client and pattern. [`Right::Monitor`] has the pattern `*`.
    pub grants: Vec<Grant>,
    /// The quotas, by the client's name or [`EVERY_CLIENT`].
    pub quotas: Vec<(String, Quota)>,
    /// The revoked keys.
    pub revoked: Vec<RevokedKey>,
}

/// A key that was revoked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedKey {
    /// The key.
    pub id: KeyId,
    /// The holder of the key.
    pub holder: Role,
    /// The time of revocation, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
}

/// Whether a client has a right.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessCheck {
    /// The bucket pattern of a matching grant, or `None` if the client lacks the right.
    pub granted_by: Option<BucketPattern>,
    /// Whether requests that the rules do not allow are refused.
    pub is_enforced: bool,
}

/// The requests that a node has received since startup and that its current rules forbid.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessAudit {
    /// Whether forbidden requests are refused.
    pub is_enforced: bool,
    /// The rights that the clients lacked.
    pub missing: Vec<MissingRight>,
    /// The number of requests omitted because the node's list is full.
    pub omitted: u64,
    /// The node's uptime in milliseconds.
    pub uptime_ms: u64,
}

/// A right that a client has needed and does not have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingRight {
    /// The sender of the requests.
    pub who: Role,
    /// The right. `None` if the requests need an admin.
    pub right: Option<Right>,
    /// The bucket, for rights that are granted per bucket.
    pub bucket: Option<String>,
    /// The number of requests that needed the right.
    pub requests: u64,
    /// The action of the latest such request, such as `scan`.
    pub action: String,
    /// The source address of the latest such request.
    pub from: String,
    /// The age of the latest such request, in milliseconds.
    pub age_ms: u64,
}

/// The result of a cluster-wide change. The change is already in effect on the answering node, and
/// spreads to the other nodes as soon as possible.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmation {
    /// False if the same change had already been made.
    pub is_new: bool,
    /// The nodes that have not confirmed that the change is on their disk.
    pub unconfirmed: Vec<u64>,
}

/// An error from parsing a [`Right`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the rights are read, write, manage, monitor and backup")]
pub struct UnknownRight;

/// An error from parsing a [`BucketPattern`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "a pattern is a bucket's name, or the start of one with `*` at the end, such as `shop-*`; a \
     name has 1 to 255 letters, digits, '.', '_' and '-'"
)]
pub struct BadPattern;

impl Right {
    /// All rights.
    pub const ALL: [Self; 5] = [
        Self::Read,
        Self::Write,
        Self::Manage,
        Self::Monitor,
        Self::Backup,
    ];

    /// Returns the right's name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Manage => "manage",
            Self::Monitor => "monitor",
            Self::Backup => "backup",
        }
    }

    /// Returns whether the right is granted per bucket.
    #[must_use]
    pub fn has_bucket(self) -> bool {
        !matches!(self, Self::Monitor | Self::Backup)
    }

    /// Returns the names of some rights, separated by commas.
    #[must_use]
    pub fn names(rights: &[Self]) -> String {
        let names: Vec<_> = rights.iter().map(|right| right.name()).collect();
        names.join(",")
    }
}

impl BucketPattern {
    /// Returns the pattern `*`.
    #[must_use]
    pub fn all() -> Self {
        Self("*".to_owned())
    }

    /// Returns the pattern as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether the pattern matches a bucket name.
    #[must_use]
    pub fn matches(&self, bucket: &str) -> bool {
        match self.0.strip_suffix('*') {
            Some(start) => bucket.starts_with(start),
            None => self.0 == bucket,
        }
    }

    /// Returns whether this pattern matches every bucket that `other` matches. Two patterns are
    /// always either disjoint or nested.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        // `other` can be treated as a name: no prefix contains `*`, so a trailing `*` cannot match
        // by accident.
        self.matches(&other.0)
    }
}

impl TryFrom<String> for BucketPattern {
    type Error = BadPattern;

    fn try_from(text: String) -> Result<Self, BadPattern> {
        let start = text.strip_suffix('*').unwrap_or(&text);
        let is_valid = text == "*" || validate_bucket_name(start).is_ok();
        is_valid.then_some(Self(text)).ok_or(BadPattern)
    }
}

impl FromStr for BucketPattern {
    type Err = BadPattern;

    fn from_str(text: &str) -> Result<Self, BadPattern> {
        text.to_owned().try_into()
    }
}

impl FromStr for Right {
    type Err = UnknownRight;

    fn from_str(text: &str) -> Result<Self, UnknownRight> {
        let mut all = Self::ALL.into_iter();
        all.find(|right| right.name() == text).ok_or(UnknownRight)
    }
}

impl Borrow<str> for BucketPattern {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for BucketPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The arguments of `starling access grant`, with patterns quoted for a shell.
impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.client, Right::names(&self.rights))?;
        self.buckets.iter().try_for_each(|pattern| {
            let quote = if pattern.0.ends_with('*') { "'" } else { "" };
            write!(f, " {quote}{pattern}{quote}")
        })
    }
}

/// The client name of the default quota, which applies to clients without their own quota.
pub const EVERY_CLIENT: &str = "*";

#[cfg(test)]
mod tests {
    use super::BucketPattern;

    fn pattern(text: &str) -> BucketPattern {
        text.parse().unwrap()
    }

    #[test]
    fn a_pattern_is_a_name_or_the_start_of_one() {
        for (text, bucket, matches) in [
            ("carts", "carts", true),
            ("carts", "carts2", false),
            ("shop-*", "shop-", true),
            ("shop-*", "shop-carts", true),
            ("shop-*", "shop", false),
            ("*", "carts", true),
        ] {
            assert_eq!(pattern(text).matches(bucket), matches, "{text} {bucket}");
        }
        for text in ["", "**", "*-carts", "a*b", "a b", "a/*", &"a".repeat(256)] {
            assert!(text.parse::<BucketPattern>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_pattern_includes_the_narrower_ones() {
        let nested = ["*", "s*", "shop*", "shop"].map(pattern);
        for (at, wider) in nested.iter().enumerate() {
            for (other, narrower) in nested.iter().enumerate() {
                assert_eq!(wider.includes(narrower), at <= other, "{wider} {narrower}");
            }
        }
    }
}
