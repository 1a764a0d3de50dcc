//! Reads and conditions that concern only some fields of a map, however large it is.
//!
//! All of it needs a cluster whose upgrade is finished.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::xxh3_64;

/// A part of a map that an excerpt shows. Each has the path to a field, outermost first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pick {
    /// The field, with all that it holds.
    Field(Vec<ByteBuf>),
    /// One element of the field, which is a `set`.
    Element(Vec<ByteBuf>, ByteBuf),
    /// One thing in the field that no other pick names, if there is any. It only shows that there
    /// is more: a value is left out, and a counter may be incomplete.
    AnyOther(Vec<ByteBuf>),
}

/// What must hold of a map at the coordinator for it to be written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Requirement {
    /// The field shows nothing.
    Missing(Vec<ByteBuf>),
    /// The field shows nothing, or the map shows something else too.
    NotAlone(Vec<ByteBuf>),
    /// The field shows nothing but a counter, or a register with a decimal number in its shortest
    /// form. Each is less than 2^60 away from zero.
    SmallNumber(Vec<ByteBuf>),
    /// The key takes no more space than this before the write. Otherwise the failure is
    /// [`TooLarge`](crate::FailureKind::TooLarge). What is removed may still count for a while.
    AtMost {
        /// Its rows: one for each register and element, and some for each counter.
        rows: u32,
        /// Their bytes.
        bytes: u32,
    },
    /// The map shows something. Otherwise the failure has the code
    /// [`KEY_MISSING`](crate::FailureCode::KEY_MISSING). Needs format 7.
    Exists,
    /// The register shows a value with this [hash](hash_of_value), or with `None` no value. Needs
    /// format 7.
    Register(Vec<ByteBuf>, Option<u64>),
}

impl Pick {
    /// Returns the path to its field.
    #[must_use]
    pub fn path(&self) -> &[ByteBuf] {
        match self {
            Self::Field(path) | Self::Element(path, _) | Self::AnyOther(path) => path,
        }
    }
}

/// Returns the hash of a value for [`Requirement::Register`].
#[must_use]
pub fn hash_of_value(value: &[u8]) -> u64 {
    xxh3_64(value)
}
