//! Converts between structs and maps, and finds the edits that save a struct. Nothing here does
//! I/O.
//!
//! ```text
//!   map ── decode ──> struct ── the program's changes ──> struct
//!                       └─ encode ──> difference <── encode ─┘
//!                                         └──> edits, tried on a local copy of the map
//! ```
//!
//! # The stored format
//!
//! A document is an ordinary map, whose fields have the names that serde gives them. Imports, the
//! gateway and programs in other languages rely on this format.
//!
//! | Rust type | kind of the field |
//! |---|---|
//! | `Counter`, `Set`, `List`, `Max`, `Min` | `counter`, `set`, `list`, `max`, `min` |
//! | `Flag`, `DisableFlag` | `flag`, `disable-flag` |
//! | a struct with named fields, or a map | `map` |
//! | `Some`, and a program's own newtype | that of the content |
//! | `None`, and a field that serde skips | no field |
//! | `Whole`, `Duration`, `SystemTime`, ranges, and all other types | `register` |
//!
//! Strings, characters and unit variants are stored as plain text, whether they are registers,
//! elements of a set, items of a list or keys of a map. Everything else, including any `Whole`, is
//! JSON with sorted keys. A key of a map has 1 to 255 bytes.
//!
//! A document or an entry of a map exists only while one of its fields is stored. A register may be
//! stored as a default, which loses to every assigned value (`defaults.rs`).

mod additions;
mod aliases;
mod blind;
mod changes;
mod check;
mod content;
mod decode;
mod defaults;
mod difference;
mod edit_list;
mod encode;
mod guards;
mod json;
mod members;
mod mismatch;
mod probe;
mod reading;
mod record;
mod replacement;
mod search;
mod shape;
mod size;
mod spellings;
#[cfg(test)]
mod tests;
mod verify;

pub(super) use blind::{addition, element};
pub(super) use changes::Rules;
pub(super) use check::problems;
pub(super) use difference::Difference;
pub(super) use encode::{Fields, encode};
pub(super) use guards::{Counters, has_register, never_met};
pub use json::compact_json;
pub(super) use mismatch::{Mismatch, dotted};
pub(super) use probe::CANNOT_MERGE;
pub(super) use reading::{Reader, Reading, decode, read, reader};
pub(super) use record::{patch, replacement_by_record};
pub(super) use replacement::replacement;
pub(super) use search::{
    Criterion, Defaults, DocumentType, FieldView, Selection, Settings, predicate, select,
};
pub(crate) use shape::shape_of;
pub use size::check_document_size;
pub(super) use size::check_size;

/// The names on the way to a field, outermost first.
pub(super) type Path = Vec<serde_bytes::ByteBuf>;
