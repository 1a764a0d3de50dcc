//! Conversions to keys, and from keys to text.

use std::fmt::{self, Write};

use bytes::Bytes;
use serde_bytes::ByteBuf;

use crate::Key;

impl Key {
    /// Creates a key. The partition key places it on the ring, and the sort key orders it among the
    /// keys with the same partition key.
    ///
    /// ```
    /// use starling_wire::Key;
    ///
    /// let order = Key::new("customer-7", "2026-11-21");
    /// assert_eq!(order, ("customer-7", "2026-11-21").into());
    /// assert_eq!(Key::from("ada"), Key::new("ada", ""));
    /// ```
    pub fn new(partition: impl AsRef<[u8]>, sort: impl AsRef<[u8]>) -> Self {
        let copy = |bytes: &[u8]| ByteBuf::from(bytes.to_vec());
        Self {
            partition: copy(partition.as_ref()),
            sort: copy(sort.as_ref()),
        }
    }

    /// Returns the exact text of the partition key, or `None` if it is not UTF-8. For a key that
    /// was made from one string, this is that string. Use it for links and ids.
    ///
    /// ```
    /// use starling_wire::Key;
    ///
    /// assert_eq!(Key::from("zoë\n").partition_text(), Some("zoë\n"));
    /// assert_eq!(Key::from(b"\xff").partition_text(), None);
    /// ```
    #[must_use]
    pub fn partition_text(&self) -> Option<&str> {
        str::from_utf8(&self.partition).ok()
    }

    /// Returns the exact text of the sort key, or `None` if it is not UTF-8. The text is empty for
    /// a key without a sort key.
    #[must_use]
    pub fn sort_text(&self) -> Option<&str> {
        str::from_utf8(&self.sort).ok()
    }
}

impl From<&str> for Key {
    fn from(partition: &str) -> Self {
        Self::new(partition, "")
    }
}

impl From<&String> for Key {
    fn from(partition: &String) -> Self {
        Self::new(partition, "")
    }
}

impl From<String> for Key {
    fn from(partition: String) -> Self {
        partition.into_bytes().into()
    }
}

impl From<Vec<u8>> for Key {
    fn from(partition: Vec<u8>) -> Self {
        Self {
            partition: ByteBuf::from(partition),
            sort: ByteBuf::new(),
        }
    }
}

impl From<&[u8]> for Key {
    fn from(partition: &[u8]) -> Self {
        Self::new(partition, "")
    }
}

impl<const N: usize> From<&[u8; N]> for Key {
    fn from(partition: &[u8; N]) -> Self {
        Self::new(partition, "")
    }
}

impl From<Bytes> for Key {
    fn from(partition: Bytes) -> Self {
        Vec::from(partition).into()
    }
}

impl From<&Self> for Key {
    fn from(key: &Self) -> Self {
        key.clone()
    }
}

impl<P: AsRef<[u8]>, S: AsRef<[u8]>> From<(P, S)> for Key {
    fn from((partition, sort): (P, S)) -> Self {
        Self::new(partition, sort)
    }
}

/// Shows a key to people, with a slash before the sort key. Control characters and invalid UTF-8
/// are escaped, so two keys can look alike: [`Key::partition_text`] and [`Key::sort_text`] are
/// exact.
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_printable(f, &self.partition)?;
        if !self.sort.is_empty() {
            f.write_char('/')?;
            write_printable(f, &self.sort)?;
        }
        Ok(())
    }
}

fn write_printable(f: &mut fmt::Formatter<'_>, bytes: &[u8]) -> fmt::Result {
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            // These characters end a line, or reorder the text after them.
            let alters_layout = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
            if c.is_control() || alters_layout {
                write!(
                    f,
                    "{}",
                    c.encode_utf8(&mut [0; 4]).as_bytes().escape_ascii()
                )?;
            } else {
                f.write_char(c)?;
            }
        }
        write!(f, "{}", chunk.invalid().escape_ascii())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Bytes, Key};

    #[test]
    fn text_and_bytes_make_the_same_key() {
        let key = Key::new("ada", "");
        let made = [
            Key::from("ada"),
            "ada".to_owned().into(),
            b"ada".into(),
            b"ada".as_slice().into(),
            Bytes::from_static(b"ada").into(),
            ("ada", b"").into(),
        ];
        assert!(made.iter().all(|made| *made == key));
    }

    #[test]
    fn a_key_is_shown_as_readable_text() {
        assert_eq!(Key::new("a\n", "b").to_string(), "a\\n/b");
        assert_eq!(Key::from("ada").to_string(), "ada");
    }
}
