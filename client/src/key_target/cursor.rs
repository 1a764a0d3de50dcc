//! Cursors: the position of a scan, a list of keys or a watch as text, with which any process can
//! continue it.
//!
//! ```text
//!   +---------+-------------------------------------+------------------------------------+
//!   | version | binding: hash of the range, u64     | position, as `scan` and `keys` say |
//!   |   0x01  | big endian                          |                                    |
//!   +---------+-------------------------------------+------------------------------------+
//! ```

use data_encoding::HEXLOWER;

use crate::error::{Error, ErrorKind};

/// Returns the text of a position.
pub(crate) fn encode(binding: u64, position: impl IntoIterator<Item = u8>) -> String {
    let head = [VERSION].into_iter().chain(binding.to_be_bytes());
    HEXLOWER.encode(&Vec::from_iter(head.chain(position)))
}

/// Returns the position in a cursor. Fails if the cursor is damaged or has another binding.
pub(crate) fn decode(cursor: &str, binding: u64) -> Result<Vec<u8>, Error> {
    let (found, position) = split(cursor).ok_or_else(damaged)?;
    if found != binding {
        return Err(Error::local(ErrorKind::BadRequest, FOREIGN));
    }
    Ok(position)
}

/// Returns the binding and the position of a cursor, if it is one.
pub(crate) fn split(cursor: &str) -> Option<(u64, Vec<u8>)> {
    let bytes = HEXLOWER.decode(cursor.as_bytes()).ok()?;
    let (&[version, binding @ ..], position) = bytes.split_first_chunk::<9>()?;
    (version == VERSION).then(|| (u64::from_be_bytes(binding), position.to_vec()))
}

/// Returns the error for a text that is not a cursor.
pub(crate) fn damaged() -> Error {
    Error::local(ErrorKind::BadRequest, DAMAGED)
}

const VERSION: u8 = 1;
const DAMAGED: &str =
    "the cursor is damaged or of another version; nothing was read: start from the beginning";
const FOREIGN: &str = "the cursor belongs to another scan, list of keys, find, watch or cluster; \
                       nothing was read: use the cursor with the call that returned it, or start \
                       from the beginning";
