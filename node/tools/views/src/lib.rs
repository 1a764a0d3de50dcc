//! What the commands and the gateway both show: the status of a cluster, its ring and its buckets,
//! and the forms of bytes and numbers. Nothing here prints, or knows HTTP.

#![deny(clippy::expect_used)]
#![expect(
    clippy::missing_errors_doc,
    reason = "every error is a message for the user, and the caller only shows it"
)]

pub mod bucket;
pub mod bytes;
pub mod clock;
pub mod column;
pub mod fan_out;
pub mod filters;
pub mod generation;
pub mod index_path;
pub mod members;
pub mod record;
pub mod report;
pub mod ring_view;
pub mod status;
mod style;
pub mod text;
pub mod traffic;

pub use style::Style;
