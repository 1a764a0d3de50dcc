//! `map`: fields of any kind, nested. The keys of their rows contain the path to them.
//!
//! A map has no row of its own. A field exists while any row under its path has a version. So
//! adding a field costs only its first write, and no row above it is read or locked. Maps join by
//! joining the rows of their fields. The key of a row is the prefix of the user's key and a
//! *suffix*:
//!
//! ```text
//!   suffix   for each name of the path: 0x20 name 0x00 0x01 | u8 row type | part
//!   name     its bytes, each 0x00 written as 0x00 0xff
//!
//!   ""        value            00
//!   "a"       max              20 'a' 00 01  04
//!   "a"."b"   element "x"      20 'a' 00 01  20 'b' 00 01  02 'x'
//! ```
//!
//! The codes of row types are below 0x20 and an empty path adds nothing. So a key that is no map
//! has the same row keys as the root of a map. The rows of a field are adjacent: first its own,
//! then those of the fields below it. Fields are in the byte order of their names.
//!
//! A field is identified by name *and* row type: "x" as a counter and "x" as a set are two fields.
//! So two clients that disagree on a field's kind lose no data.
//!
//! | concurrent | result |
//! |---|---|
//! | write x, write y (two fields) | both |
//! | write x as a counter, write x as a set | both, as two fields |
//! | write x, write x | as the field's kind says |
//! | remove x, write x or a field below it | the write: a removal removes only what it saw |
//! | remove x (a counter), increment x | the increment alone: a removal resets what it saw |
//!
//! Source: the reset-remove maps of *Riak Data Types* and of Almeida et al. (JPDC'18). The path is
//! in the key of each row, as elements are in *Big(ger) Sets* (PaPoC'16).

use std::error::Error;
use std::fmt;

use bytes::Bytes;

use crate::codec::{DecodeError, Decoder};
use crate::kinds::counter::Share;
use crate::kinds::{Edit, Leaf};
use crate::row::Row;

/// The byte before each name of a path. The codes of row types are below it.
pub const STEP: u8 = 0x20;

/// The greatest number of names in a path.
pub const MAX_DEPTH: usize = 8;

/// The greatest length of a field's name in bytes. The smallest is 1.
pub const MAX_NAME: usize = 255;

/// The names that lead from a key to one of its fields, outermost first.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Path {
    names: Vec<Bytes>,
}

impl Path {
    /// Returns the empty path: the key itself.
    #[must_use]
    pub fn root() -> Self {
        Self::default()
    }

    /// Creates a path of these names.
    ///
    /// # Errors
    /// When there are more than [`MAX_DEPTH`] names, or one is empty or longer than [`MAX_NAME`]
    /// bytes.
    pub fn new(names: Vec<Bytes>) -> Result<Self, PathError> {
        if names.len() > MAX_DEPTH {
            return Err(PathError::TooDeep { depth: names.len() });
        }
        match names.iter().find(|name| !is_name(name)) {
            Some(name) => Err(PathError::Name { length: name.len() }),
            None => Ok(Self { names }),
        }
    }

    /// Returns the names, outermost first.
    #[must_use]
    pub fn names(&self) -> &[Bytes] {
        &self.names
    }

    /// Returns the common prefix of the suffixes of the field and all fields below it.
    #[must_use]
    pub fn prefix(&self) -> Vec<u8> {
        self.prefix_after(&[], 1)
    }

    /// Returns `head` followed by the prefix, with room for `spare` more bytes.
    fn prefix_after(&self, head: &[u8], spare: usize) -> Vec<u8> {
        let length: usize = self.names.iter().map(|name| name.len() + 3).sum();
        let mut prefix = Vec::with_capacity(head.len() + length + spare);
        prefix.extend_from_slice(head);
        for name in &self.names {
            prefix.push(STEP);
            escape(name, &mut prefix);
            prefix.extend([ZERO, END]);
        }
        prefix
    }
}

/// Why names do not make a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathError {
    /// There are too many names.
    TooDeep {
        /// How many there are.
        depth: usize,
    },
    /// A name is empty or too long.
    Name {
        /// The length of the name in bytes.
        length: usize,
    },
}

impl fmt::Display for PathError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooDeep { depth } => {
                write!(
                    f,
                    "the path has {depth} names, at most {MAX_DEPTH} are allowed"
                )
            }
            Self::Name { length } => write!(
                f,
                "a field's name must have 1 to {MAX_NAME} bytes, this one has {length}"
            ),
        }
    }
}

impl Error for PathError {}

/// The parts of a suffix: the path of the field, the type of the row, and the row's part.
pub type Suffix<'a> = (Path, Leaf, &'a [u8]);

/// Returns the suffix of a row's key.
///
/// ```
/// use crdt::kinds::Leaf;
/// use crdt::kinds::map::{Path, decode_suffix, encode_suffix};
///
/// let path = Path::new(vec!["tags".into()]).unwrap();
/// let suffix = encode_suffix(&path, Leaf::Element, b"red");
/// assert_eq!(suffix, b"\x20tags\0\x01\x02red");
/// assert_eq!(decode_suffix(&suffix), Ok((path, Leaf::Element, &b"red"[..])));
/// ```
#[must_use]
pub fn encode_suffix(path: &Path, leaf: Leaf, part: &[u8]) -> Vec<u8> {
    encode_after(&[], path, leaf, part)
}

/// Returns `head` followed by the [suffix](encode_suffix) of a row's key.
#[must_use]
pub fn encode_after(head: &[u8], path: &Path, leaf: Leaf, part: &[u8]) -> Vec<u8> {
    let mut key = path.prefix_after(head, part.len() + 1);
    key.push(leaf.code());
    key.extend_from_slice(part);
    key
}

/// Returns the offset at which each step of a valid suffix ends. Allocates nothing.
pub fn step_ends(suffix: &[u8]) -> impl Iterator<Item = usize> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let rest = suffix.get(end..)?.strip_prefix(&[STEP])?;
        // Within a name, each zero is followed by `ESCAPED`.
        end += rest.windows(2).position(|pair| pair == [ZERO, END])? + 3;
        Some(end)
    })
}

/// Returns the name in one [step](step_ends) of a suffix.
#[must_use]
pub fn name_of_step(step: &[u8]) -> Vec<u8> {
    match step {
        [STEP, escaped @ .., ZERO, END] => unescape(escaped),
        _ => Vec::new(),
    }
}

/// Splits a suffix into its parts. Different parts have different suffixes.
///
/// # Errors
/// When the bytes are no suffix: they end early, a name is escaped wrongly, empty or too long, the
/// path is too deep, or no row type has the code.
pub fn decode_suffix(bytes: &[u8]) -> Result<Suffix<'_>, DecodeError> {
    let mut names = Vec::new();
    let (leaf, part) = visit_path(bytes, |escaped| names.push(unescape(escaped).into()))?;
    Ok((Path { names }, leaf, part))
}

type LeafAndPart<'a> = (Leaf, &'a [u8]);

/// Returns the leaf and the part of a suffix. Checks the path, but allocates nothing.
///
/// # Errors
/// As [`decode_suffix`].
pub fn skip_path(bytes: &[u8]) -> Result<LeafAndPart<'_>, DecodeError> {
    visit_path(bytes, |_| ())
}

/// Calls `visit` with each escaped name of a suffix, and returns the leaf and the part.
fn visit_path(bytes: &[u8], mut visit: impl FnMut(&[u8])) -> Result<LeafAndPart<'_>, DecodeError> {
    let mut decoder = Decoder::new(bytes);
    let mut depth = 0;
    loop {
        let code = decoder.u8("leaf of a row's key")?;
        if code != STEP {
            let field = "leaf of a row's key";
            let leaf = Leaf::of(code).ok_or(DecodeError::Invalid { field })?;
            return Ok((leaf, decoder.rest()));
        }
        if depth == MAX_DEPTH {
            return Err(DecodeError::Invalid {
                field: "depth of a row's path",
            });
        }
        depth += 1;
        visit(escaped_name(&mut decoder)?);
    }
}

/// Returns the range of suffixes of everything at and below a path. The start is included, the end
/// is not.
#[must_use]
pub fn range(path: &Path) -> (Vec<u8>, Vec<u8>) {
    let from = path.prefix();
    let to = [&from[..], &[STEP + 1]].concat();
    (from, to)
}

/// Returns the smallest suffix of the fields directly below `path` whose names are not less than
/// `name`. `name` may be any bytes.
#[must_use]
pub fn fields_from(path: &Path, name: &[u8]) -> Vec<u8> {
    let mut from = path.prefix();
    from.push(STEP);
    escape(name, &mut from);
    from
}

/// Returns the range of suffixes of a field's own rows of one type, as [`range`] does. Fields below
/// it are not in the range.
#[must_use]
pub fn leaf_range(path: &Path, leaf: Leaf) -> (Vec<u8>, Vec<u8>) {
    let mut from = path.prefix();
    let to = [&from[..], &[leaf.code() + 1]].concat();
    from.push(leaf.code());
    (from, to)
}

/// Returns the edit that removes one row of a field or key; `None` if the row needs no change.
///
/// The share of a counter is reset, not deleted. It stays until its own actor deletes it. Only that
/// actor knows all of its increments: another replica could still receive an older running total,
/// which would bring the old increments back. All other rows lose the versions in `row`.
///
/// Do not remove a bounded counter during spends. A concurrent spend remains as a debt, which that
/// node's next additions pay first.
///
/// # Errors
/// When a body cannot be decoded.
pub fn erase(leaf: Leaf, row: &Row) -> Result<Option<Edit>, DecodeError> {
    let edit = if leaf == Leaf::Share {
        let before = Share::of(row)?;
        let mut share = before.clone();
        share.reset();
        (share != before).then(|| Edit::put(row, share.encode()))
    } else {
        Some(Edit::remove(row)).filter(|edit| !edit.is_empty())
    };
    Ok(edit)
}

fn is_name(name: &[u8]) -> bool {
    (1..=MAX_NAME).contains(&name.len())
}

fn escape(name: &[u8], into: &mut Vec<u8>) {
    for &byte in name {
        into.push(byte);
        if byte == ZERO {
            into.push(ESCAPED);
        }
    }
}

/// Reads a name and its terminator, and returns the name as it is stored.
fn escaped_name<'a>(decoder: &mut Decoder<'a>) -> Result<&'a [u8], DecodeError> {
    let field = "name of a field";
    let start = decoder.rest();
    let (mut length, mut escapes) = (0, 0);
    loop {
        let byte = decoder.u8(field)?;
        if byte == ZERO {
            match decoder.u8(field)? {
                ESCAPED => escapes += 1,
                END if length > 0 => return Ok(start.split_at(length + escapes).0),
                _ => return Err(DecodeError::Invalid { field }),
            }
        }
        if length == MAX_NAME {
            return Err(DecodeError::Invalid { field });
        }
        length += 1;
    }
}

fn unescape(escaped: &[u8]) -> Vec<u8> {
    let mut name = escaped.to_vec();
    let mut follows_zero = false;
    name.retain(|&byte| !std::mem::replace(&mut follows_zero, byte == ZERO));
    name
}

const ZERO: u8 = 0;
const ESCAPED: u8 = 0xff;
const END: u8 = 1;

#[cfg(test)]
mod tests;
