//! The cursor of a find: a position in one index, and a direction.
//!
//! The position names its index and its partition key, which the nodes check. So the
//! [binding](crate::key_target::cursor) only tells the direction. Any other binding ascends, as in
//! cursors that 0.5.0 gave to programs.

use super::refusal;
use crate::error::Error;
use crate::key_target::cursor;
use wire::FindCursor;

pub(super) fn encode(position: &FindCursor, is_descending: bool) -> String {
    let binding = if is_descending { DESCENDING } else { ASCENDING };
    cursor::encode(binding, wire::encode_own(position))
}

pub(super) fn decode(text: &str, is_descending: bool) -> Result<FindCursor, Error> {
    let (binding, bytes) = cursor::split(text).ok_or_else(cursor::damaged)?;
    let position = rmp_serde::from_slice(&bytes)
        .ok()
        .ok_or_else(cursor::damaged)?;
    if (binding == DESCENDING) != is_descending {
        return Err(refusal(
            "the cursor belongs to a find in the other direction; start from the beginning",
        ));
    }
    Ok(position)
}

const ASCENDING: u64 = 0;
const DESCENDING: u64 = 1;
