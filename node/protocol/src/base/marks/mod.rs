//! Internal indexes, which find or count certain rows without a full scan. Public names call an
//! index entry a mark. [`Stage`](crate::base::storage::Stage) writes the entries in the same batch
//! as the row.

pub mod fields;
pub mod in_maps;
pub mod samples;
pub(crate) mod vacant;
