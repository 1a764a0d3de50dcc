//! Converts between structs and maps, and finds the edits that save a struct. Nothing here does
//! I/O.
//!
//! ```text
//!   map ── decode ──> struct ── the program's changes ──> struct
//!                       └─ encode ──> difference <── encode ─┘
//!                                         └──> edits, tried on a local copy of the map
//! ```

mod aliases;
mod changes;
mod check;
mod content;
mod decode;
mod defaults;
mod difference;
mod edit_list;
mod encode;
mod guards;
mod mismatch;
mod reading;
mod replacement;
mod search;
mod size;
mod spellings;
#[cfg(test)]
mod tests;
mod unstored;
mod verify;

pub(super) use changes::Rules;
pub(super) use check::{CANNOT_MERGE, problems};
pub(super) use difference::Difference;
pub(super) use encode::{Fields, encode};
pub(super) use mismatch::{Mismatch, dotted};
pub(super) use reading::{Reader, Reading, decode, read, reader};
pub(super) use replacement::replacement;
pub(super) use search::{
    Criterion, DocumentType, Naming, SearchValue, Selection, Settings, select,
};
pub use size::check_document_size;
pub(super) use size::check_size;
pub(super) use unstored::{Completion, Unstored};

/// The names on the way to a field, outermost first.
type Path = Vec<serde_bytes::ByteBuf>;
