//! Paths to the fields of maps: names separated by dots, with escapes for any byte.
//!
//! ```text
//!   address.city      the field city of the map address
//!   v1\.0             one field, whose name contains a dot
//!   \x00\xff          a name of two bytes that are not text
//!   \\ \n \r \t       a backslash, a line feed, a carriage return, a tab
//! ```
//!
//! A printed path can be passed back as an argument.

use std::fmt::{self, Write};
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::limits::{MAX_DEPTH, MAX_FIELD_NAME, check_path};

/// The names that lead to a field, outermost first. There is at least one name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Vec<ByteBuf>")]
pub struct FieldPath(Vec<ByteBuf>);

/// Why a text or a list of names is not a path.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadFieldPath(String);

impl FieldPath {
    /// Returns the names, outermost first.
    #[must_use]
    pub fn names(&self) -> &[ByteBuf] {
        &self.0
    }

    /// Returns the names of the enclosing maps, and the name of the field itself.
    #[must_use]
    pub fn split(&self) -> (&[ByteBuf], &[u8]) {
        match self.0.split_last() {
            Some((name, maps)) => (maps, name),
            None => (&[], &[]),
        }
    }
}

impl TryFrom<Vec<ByteBuf>> for FieldPath {
    type Error = BadFieldPath;

    fn try_from(names: Vec<ByteBuf>) -> Result<Self, BadFieldPath> {
        if names.is_empty() || names.iter().any(|name| name.is_empty()) {
            Err(BadFieldPath(
                "a name is empty; a dot in a name is written \\.".to_owned(),
            ))
        } else if check_path(&names).is_err() {
            Err(BadFieldPath(format!(
                "at most {MAX_DEPTH} names of at most {MAX_FIELD_NAME} bytes"
            )))
        } else {
            Ok(Self(names))
        }
    }
}

impl FromStr for FieldPath {
    type Err = BadFieldPath;

    fn from_str(text: &str) -> Result<Self, BadFieldPath> {
        let wrong = |why: &str| BadFieldPath(format!("{text:?} is not a valid field path: {why}"));
        let mut names = vec![ByteBuf::new()];
        let mut rest = text.chars();
        while let Some(c) = rest.next() {
            if c == '.' {
                names.push(ByteBuf::new());
            } else if let Some(name) = names.last_mut() {
                match c {
                    '\\' => name.extend(parse_escape(&mut rest).map_err(wrong)?),
                    c => name.extend(c.encode_utf8(&mut [0; 4]).bytes()),
                }
            }
        }
        Self::try_from(names).map_err(|error| wrong(&error.0))
    }
}

/// Escapes everything that a terminal or a log could take for something other than text.
impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, name) in self.0.iter().enumerate() {
            f.write_str(if at == 0 { "" } else { "." })?;
            for chunk in name.utf8_chunks() {
                for c in chunk.valid().chars() {
                    match c {
                        '.' => f.write_str("\\.")?,
                        _ if c.is_alphanumeric() => f.write_char(c)?,
                        _ => c
                            .encode_utf8(&mut [0; 4])
                            .as_bytes()
                            .escape_ascii()
                            .fmt(f)?,
                    }
                }
                chunk.invalid().escape_ascii().fmt(f)?;
            }
        }
        Ok(())
    }
}

/// Parses an escape sequence after its backslash, and returns the bytes that it stands for.
fn parse_escape(rest: &mut std::str::Chars<'_>) -> Result<Vec<u8>, &'static str> {
    let plain = |byte: u8| Ok(vec![byte]);
    match rest.next() {
        Some('n') => plain(b'\n'),
        Some('r') => plain(b'\r'),
        Some('t') => plain(b'\t'),
        Some('x') => {
            let mut digit = || rest.next().and_then(|c| c.to_digit(16));
            let byte = digit().zip(digit()).map(|(high, low)| high << 4 | low);
            let byte = byte.and_then(|byte| u8::try_from(byte).ok());
            byte.map(|byte| vec![byte])
                .ok_or("\\x must be followed by two hexadecimal digits")
        }
        Some(c) if !c.is_alphanumeric() => Ok(c.to_string().into_bytes()),
        Some(_) => Err("a backslash must be followed by . \\ n r t or xNN"),
        None => Err("it ends with a backslash"),
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::FieldPath;

    #[test]
    fn dots_separate_names_and_backslashes_escape_any_byte() {
        let path: FieldPath = r"v1\.0.\x00\xff.größe".parse().unwrap();
        assert_eq!(path.names(), [&b"v1.0"[..], &[0, 255], "größe".as_bytes()]);
        for wrong in [
            "",
            "a..b",
            ".a",
            "a.",
            r"a\",
            r"\q",
            r"\x1",
            r"\x1g",
            "a.b.c.d.e.f.g.h.i",
        ] {
            assert!(wrong.parse::<FieldPath>().is_err(), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn a_printed_path_can_be_passed_back(names in vec(vec(any::<u8>(), 1..6), 1..5)) {
            let path = FieldPath(names.into_iter().map(Into::into).collect());
            prop_assert_eq!(path.to_string().parse(), Ok(path));
        }
    }
}
