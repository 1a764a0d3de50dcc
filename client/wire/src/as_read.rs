//! The condition that a map is as it was read, except for additions.
//!
//! A fingerprint changes with every write, so it cannot pass over the increments of a busy counter.
//! This condition lists the *parts* that a read has shown instead, each as a hash:
//!
//! | kind | parts | content |
//! |---|---|---|
//! | `register` | one | its value |
//! | `set`, `list` | each element or item | the element; the item's position |
//! | `counter`, `max`, `min` | one | nothing |
//! | `flag`, `disable-flag` | one while the flag is on | nothing |
//!
//! An addition removes no part, and makes no register. The other kinds have no parts.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::Kind;

/// A condition on a write: the map must still be as an earlier read has shown it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AsRead {
    /// The [hashes](hash_of_part) of all parts. The map must still have each of them, and must have
    /// no other register.
    pub parts: Vec<u64>,
    /// The fields that take no additions either: the write's context must cover all of them.
    pub closed: Vec<Vec<ByteBuf>>,
}

/// Returns the hash of a part of the field at `path`.
#[must_use]
pub fn hash_of_part(path: &[impl AsRef<[u8]>], kind: Kind, content: &[u8]) -> u64 {
    let pieces = path.iter().map(AsRef::as_ref);
    let pieces = pieces.chain([kind.name().as_bytes(), content]);
    pieces.fold(0, |hash, piece| xxh3_64_with_seed(piece, hash))
}

#[cfg(test)]
mod tests {
    use super::{Kind, hash_of_part};

    #[test]
    fn the_borders_between_names_and_content_count() {
        let hash = |path: &[&str], content| hash_of_part(path, Kind::Set, content);
        assert_ne!(hash(&["ab", "c"], b"d"), hash(&["a", "bc"], b"d"));
        assert_ne!(hash(&["a"], b"bc"), hash(&["ab"], b"c"));
        assert_ne!(hash(&["a"], b""), hash_of_part(&["a"], Kind::List, b""));
    }
}
