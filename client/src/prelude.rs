//! The items that most programs need: `use starling::prelude::*;`.

/// For `into_future`, which edition 2021 does not import.
pub use std::future::IntoFuture;

pub use crate::{
    Bucket, Bytes, Client, Conflict, Context, Durability, Error, ErrorKind, Key, KeyExpiry, Kind,
    OperationId, Outcome, Profile, Siblings, Tls, Typed,
};
