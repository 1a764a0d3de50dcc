//! Secondary indexes: small entries beside some rows, by which these are found or counted without a
//! pass over all rows. Public names call such an entry a mark.
//! [`Stage`](crate::base::storage::Stage) writes them in the batch that changes the row.

pub mod fields;
pub mod in_maps;
pub mod samples;
pub(crate) mod vacant;
