//! Reads and write conditions on selected fields of a map of any size.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::xxh3_64;

use crate::AsRead;

/// Selects a part of a map for an excerpt. Every variant holds a field path, outermost name first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pick {
    /// The field and all its contents.
    Field(Vec<ByteBuf>),
    /// One element of the field, which is a `set`.
    Element(Vec<ByteBuf>, ByteBuf),
    /// An arbitrary entry of the field that no other pick selects, if such an entry exists. The
    /// entry only proves that the field has more contents: values are omitted, and a counter may be
    /// incomplete.
    AnyOther(Vec<ByteBuf>),
    /// The first and the last entries of the field, which holds elements, items or registers. No
    /// other pick may select a part of the field, and an excerpt has at most one such pick. Only
    /// reads accept it.
    Ends {
        /// The field.
        path: Vec<ByteBuf>,
        /// The number of entries at the beginning.
        first: u32,
        /// The number of entries at the end.
        last: u32,
    },
    /// The number of the field's elements, items or names. Several such picks give one number, in
    /// which equal names count once. The answer has it as the counter [`COUNT_FIELD`], and its
    /// fingerprint is that of the whole key. Only reads accept it.
    Count(Vec<ByteBuf>),
    /// A [count](Self::Count) that also ranks the counted registers: by their *score*, the
    /// big-endian `f64` that begins each value, and then by their other bytes. The answer has the
    /// values at both ends of that order as the set [`COUNT_FIELD`], lowest first. An excerpt has
    /// at most one such pick.
    Ranked {
        /// The field.
        path: Vec<ByteBuf>,
        /// The number of values at the beginning.
        lowest: u32,
        /// The number of values at the end.
        highest: u32,
    },
}

/// The name of the fields that answer a count. No stored field has an empty name.
pub const COUNT_FIELD: &[u8] = b"";

/// A precondition for writing a map or a value, checked when the write applies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Requirement {
    /// The field is absent.
    Missing(Vec<ByteBuf>),
    /// The field is absent, or is not the map's only content.
    NotAlone(Vec<ByteBuf>),
    /// The field holds at most a counter, or a register with a decimal number in its shortest form.
    /// The magnitude of each is below 2^60.
    SmallNumber(Vec<ByteBuf>),
    /// The key is within these limits before the write. Otherwise the write fails with
    /// [`TooLarge`](crate::FailureKind::TooLarge). Recently removed data may still count.
    AtMost {
        /// The maximum number of rows. A register or element takes one row, a counter several.
        rows: u32,
        /// The maximum total size of the rows.
        bytes: u32,
    },
    /// The map is not empty. Otherwise the failure has the code
    /// [`KEY_MISSING`](crate::FailureCode::KEY_MISSING).
    Exists,
    /// The register's value has this [hash](hash_of_value). With `None`, the register has no value.
    Register(Vec<ByteBuf>, Option<u64>),
    /// The counter's value is in this range.
    Counter(Vec<ByteBuf>, RangeInclusive<i64>),
    /// The key is a value without an expiry, or its bucket has a rule for expiry. Otherwise the
    /// failure has the code [`VALUE_EXPIRES`](crate::FailureCode::VALUE_EXPIRES).
    NoOwnExpiry,
    /// The field exists.
    Present(Vec<ByteBuf>),
    /// The map is as it was read, except for additions.
    AsRead(AsRead),
    /// The write's context covers a version of a register that the map still has. So the map was
    /// not deleted and created again.
    SeenRegister,
}

impl Pick {
    /// Returns the path of the selected field.
    #[must_use]
    pub fn path(&self) -> &[ByteBuf] {
        match self {
            Self::Field(path)
            | Self::Element(path, _)
            | Self::AnyOther(path)
            | Self::Ends { path, .. }
            | Self::Count(path)
            | Self::Ranked { path, .. } => path,
        }
    }

    /// Returns whether the owners visit the whole key for this pick.
    #[must_use]
    pub fn is_count(&self) -> bool {
        matches!(self, Self::Count(_) | Self::Ranked { .. })
    }

    /// Returns whether only reads accept the pick.
    #[must_use]
    pub fn is_only_for_reads(&self) -> bool {
        self.is_count() || matches!(self, Self::Ends { .. })
    }
}

/// Returns the hash of a value for [`Requirement::Register`].
#[must_use]
pub fn hash_of_value(value: &[u8]) -> u64 {
    xxh3_64(value)
}
