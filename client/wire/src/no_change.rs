//! An edit that changes nothing, for writes that only check a condition or use up an id.

use crate::{Edit, Kind, Mutation};

/// Returns an edit of a map that deletes a field that cannot exist. `label` tells such edits apart.
#[must_use]
pub fn no_change(label: &[u8]) -> Edit {
    Edit {
        path: vec![[NOT_UTF8, label].concat().into()],
        kind: Kind::Map,
        mutation: Mutation::Delete,
    }
}

const NOT_UTF8: &[u8] = b"\xff\xfe";
