//! Finds the array of records inside an outer object, as in GeoJSON or `{"data": [...]}`.
//!
//! The outer object may be as large as the file, so its members are skipped without being kept.
//! Several outer objects may follow each other, like the pages of an API.

use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};

use super::names::is_same;
use crate::text::shell_word;
use crate::text_file::TextFile;
use views::column::{column_of, path_of};

/// The position of a reader in the outer objects.
pub(super) struct Envelope {
    file: PathBuf,
    /// The name or path of the array.
    member: String,
    /// The names of the open objects inside the outer one; `None` between outer objects.
    open: Option<Vec<String>>,
    /// Whether the current outer object has had the array.
    has_array: bool,
}

/// What a reader finds next.
enum Found {
    /// The opening bracket of an array, at this path.
    Array(Vec<String>),
    /// The closing brace of an outer object, on this line.
    EndOfObject(u64),
    EndOfFile,
}

/// Returns advice if the first object of a file has arrays of objects. The longest of them may be
/// the records.
pub(super) fn advice(mut text: TextFile) -> Option<String> {
    let mut envelope = Envelope::new(text.path(), "");
    let mut longest = None;
    while let Found::Array(path) = envelope.find(&mut text).ok()? {
        let (first, _) = next_token(&mut text).ok()??;
        let length = envelope.skip(&mut text, Some(first)).ok()?;
        longest = longest.max((first == b'{').then_some((length, path)));
    }
    let member = shell_word(&column_of(&longest?.1));
    Some(format!(
        "if the records are inside the array {member}, add --records-in {member}"
    ))
}

impl Envelope {
    pub(super) fn new(file: &Path, member: &str) -> Self {
        Self {
            file: file.to_owned(),
            member: member.to_owned(),
            open: None,
            has_array: false,
        }
    }

    /// Reads up to the first element of the next array of records. Returns false at the end of the
    /// file.
    pub(super) fn enter_array(&mut self, text: &mut TextFile) -> anyhow::Result<bool> {
        loop {
            match self.find(text)? {
                Found::Array(path) if self.is_member(&path) => {
                    self.has_array = true;
                    return Ok(true);
                }
                Found::Array(_) => drop(self.skip(text, None)?),
                Found::EndOfObject(line) => ensure!(
                    std::mem::take(&mut self.has_array),
                    "{}:{line}: the object that ends here has no array {}; nothing was imported: \
                     correct --records-in, or remove that object",
                    self.file.display(),
                    self.member
                ),
                Found::EndOfFile => return Ok(false),
            }
        }
    }

    fn is_member(&self, path: &[String]) -> bool {
        matches!(path, [name] if is_same(name, &self.member)) || path == path_of(&self.member)
    }

    fn find(&mut self, text: &mut TextFile) -> anyhow::Result<Found> {
        // The last string. A value follows its name.
        let mut name = String::new();
        while let Some((byte, line)) = next_token(text)? {
            match (&mut self.open, byte) {
                (None, b'{') => self.open = Some(Vec::new()),
                (None, _) | (_, b']') => bail!(
                    "{}:{line}: --records-in needs an outer JSON object here; nothing was \
                     imported: correct the file, or remove the option",
                    self.file.display()
                ),
                (Some(_), b'"') => name = self.read_string(text)?,
                (Some(open), b'[') => return Ok(Found::Array([&open[..], &[name]].concat())),
                (Some(open), b'{') if open.len() < MAX_DEPTH => {
                    open.push(std::mem::take(&mut name));
                }
                (Some(_), b'{') => drop(self.skip(text, None)?),
                (Some(open), b'}') if open.is_empty() => {
                    self.open = None;
                    return Ok(Found::EndOfObject(line));
                }
                (Some(open), b'}') => open.truncate(open.len() - 1),
                // Colons, commas, numbers and literals.
                (Some(_), _) => {}
            }
        }
        ensure!(self.open.is_none(), self.unfinished());
        Ok(Found::EndOfFile)
    }

    /// Skips the rest of an array or object, and returns its length without the strings. `first` is
    /// a byte of it that was read already.
    fn skip(&self, text: &mut TextFile, mut first: Option<u8>) -> anyhow::Result<u64> {
        let (mut depth, mut length) = (1_u64, 0);
        while depth > 0 {
            length += 1;
            match first.take().map_or_else(|| self.next_byte(text), Ok)? {
                b'"' => drop(self.read_string(text)?),
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth -= 1,
                _ => {}
            }
        }
        Ok(length)
    }

    /// Reads the rest of a string. One that is too long for a name comes back empty.
    fn read_string(&self, text: &mut TextFile) -> anyhow::Result<String> {
        let mut json = vec![b'"'];
        let mut is_escaped = false;
        loop {
            let byte = self.next_byte(text)?;
            if json.len() < MAX_NAME {
                json.push(byte);
            }
            if byte == b'"' && !is_escaped {
                return Ok(serde_json::from_slice(&json).unwrap_or_default());
            }
            is_escaped = byte == b'\\' && !is_escaped;
        }
    }

    fn next_byte(&self, text: &mut TextFile) -> anyhow::Result<u8> {
        let Some((byte, _)) = text.next_byte()? else {
            bail!(self.unfinished())
        };
        Ok(byte)
    }

    fn unfinished(&self) -> String {
        format!(
            "{}: the outer object never ends; nothing was imported: check that the file is \
             complete",
            self.file.display()
        )
    }
}

/// Returns the next byte that is not white space, and its line.
fn next_token(text: &mut TextFile) -> anyhow::Result<Option<(u8, u64)>> {
    loop {
        match text.next_byte()? {
            Some((byte, _)) if byte.is_ascii_whitespace() => {}
            other => return Ok(other),
        }
    }
}

/// How many objects may lie between the outer one and the array, and the longest name in JSON.
const MAX_DEPTH: usize = 7;
const MAX_NAME: usize = 2_048;

#[cfg(test)]
mod tests {
    use super::super::json::JsonReader;
    use super::{TextFile, advice};

    fn with_file<T>(content: &str, read: impl FnOnce(TextFile) -> T) -> T {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        read(TextFile::open(file.path(), None).unwrap())
    }

    fn records(content: &str, member: &str) -> anyhow::Result<String> {
        with_file(content, |text| {
            let mut objects = JsonReader::open_member(text, member);
            let mut all = String::new();
            while let Some(object) = objects.next_object()? {
                all += &object.text.unwrap();
            }
            Ok(all)
        })
    }

    const NESTED: &str =
        r#"{"box":[[1],"]\\"],"none":[],"z":[{}],"n":"{[\"","a":{"b":[{"x":1}],"c":2}}"#;

    #[test]
    fn the_records_of_every_outer_object_are_read() {
        let pages = "{\"data\":[{},{\"a\":[]}],\"more\":true}\n{\"data\":[]}{\"data\":[{}]}";
        assert_eq!(records(pages, "data").unwrap(), r#"{}{"a":[]}{}"#);
        assert_eq!(records(NESTED, "a.b").unwrap(), r#"{"x":1}"#);
        assert_eq!(records(r#"{"a.b":[{}]}"#, "a.b").unwrap(), "{}");
    }

    #[test]
    fn an_outer_object_that_is_cut_off_or_lacks_the_array_is_refused() {
        for (content, why) in [
            (
                "{\"data\":[{}]}\n{\"error\":1}",
                ":2: the object that ends here has no array data",
            ),
            ("{\"data\":[{}],\"more\":[", "outer object never ends"),
            ("{\"data\":[{}]", "outer object never ends"),
            ("{\"data\":[{}", "array never ends"),
            ("[{}]", "needs an outer JSON object"),
        ] {
            let error = records(content, "data").unwrap_err().to_string();
            assert!(error.contains(why), "{content}: {error}");
        }
    }

    #[test]
    fn the_advice_names_the_longest_array_of_objects() {
        assert!(
            with_file(NESTED, advice)
                .unwrap()
                .ends_with("--records-in a.b")
        );
        assert_eq!(with_file("{\"a\":[1]}\n{\"b\":[{}]}", advice), None);
    }
}
