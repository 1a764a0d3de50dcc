//! The secret that the nodes of a cluster share.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use ring::FormingId;

/// 128 random bits drawn by `init`. Context tokens are authenticated with it, so it travels over
/// connections between nodes only, and is kept in a file that its owner alone can read.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(#[serde(with = "serde_bytes")] [u8; 16]);

impl Secret {
    /// The secret with these bytes, which the caller drew at random.
    pub fn new(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// The bytes.
    pub fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// Returns the public id of the forming that drew this secret. It does not reveal the secret.
    pub fn forming(&self) -> FormingId {
        let hash = digest(&SHA256, &[FORMING_LABEL, &self.0].concat());
        let first = hash.as_ref().first_chunk().copied().unwrap_or_default();
        FormingId(u64::from_be_bytes(first))
    }
}

/// Does not show the secret.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// Separates this hash from other uses of the secret. Clients store ids, so it must never change.
const FORMING_LABEL: &[u8] = b"starling forming";

#[cfg(test)]
mod tests {
    use super::Secret;

    #[test]
    fn the_id_of_a_forming_is_a_stable_hash_of_its_secret() {
        assert_eq!(
            Secret::new([9; 16]).forming().to_string(),
            "04a5756649ea29e2"
        );
    }
}
