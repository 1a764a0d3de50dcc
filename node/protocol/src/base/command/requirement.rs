//! The preconditions of a write that are not a fingerprint.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crdt::kinds::map::Path;

/// A [`wire::Requirement`] whose path is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Requirement {
    /// The field does not exist.
    Missing(Path),
    /// The field exists.
    Present(Path),
    /// The field does not exist, or is not the key's only content.
    NotAlone(Path),
    /// The field holds only numbers that are far from overflowing.
    SmallNumber(Path),
    /// The key has visible content.
    Exists,
    /// The register shows a value with this hash, or no value.
    Register(Path, Option<u64>),
    /// The counter's value is in this range.
    Counter(Path, RangeInclusive<i64>),
    /// None of the key's visible values expires.
    NoOwnExpiry,
    /// The key's stored rows do not exceed this count and total size.
    AtMost { rows: usize, bytes: usize },
    /// The map is as it was read, except for additions: see [`wire::AsRead`].
    AsRead {
        parts: BTreeSet<u64>,
        closed: Vec<Path>,
    },
    /// The context covers a visible version of a register.
    SeenRegister,
}
