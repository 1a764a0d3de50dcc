//! The identities and public keys in certificates.

use std::fmt;

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use ring::NodeId;

/// The role that a certificate gives its holder in a cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    /// A node. Only nodes may use the peer protocol, and only nodes may serve.
    Node(NodeId),
    /// A program that reads and writes data.
    Client(String),
    /// A person or tool that changes the cluster.
    Admin(String),
}

/// Identifies a public key: the SHA-256 hash of its `SubjectPublicKeyInfo`, as in RFC 7469.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KeyId(#[serde(with = "serde_bytes")] pub [u8; 32]);

/// A text that cannot be the name of a client or an admin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "a client's name has 1 to {MAX_CLIENT_NAME} letters, digits, '.', '_' and '-'; nothing was \
     done: use the name that its certificate has after `client/`"
)]
pub struct BadClientName;

/// Checks the name of a client or an admin. A valid name is safe in a log line or a path.
///
/// # Errors
/// If the name is empty, too long, or has other characters than letters, digits, `.`, `_` and `-`.
pub fn validate_client_name(name: &str) -> Result<(), BadClientName> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let fits = !name.is_empty() && name.len() <= MAX_CLIENT_NAME && name.bytes().all(plain);
    fits.then_some(()).ok_or(BadClientName)
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "node/{:016x}", node.0),
            Self::Client(name) => write!(f, "client/{name}"),
            Self::Admin(name) => write!(f, "admin/{name}"),
        }
    }
}

/// 64 hexadecimal digits.
impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, f)
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyId({self})")
    }
}

/// The name of a client without a certificate.
pub const ANONYMOUS: &str = "anonymous";
/// The longest name of a client or admin in bytes. A longer one makes the certificate unusable.
pub const MAX_CLIENT_NAME: usize = 64;
