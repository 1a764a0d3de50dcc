//! Reads JSON objects from a file: one on each line, or a document of many lines, which is an array
//! of objects or a sequence of them. The array may also be a member of an outer object
//! (`envelope`).

use std::path::{Path, PathBuf};

use anyhow::bail;
use encoding_rs::Encoding;
use serde::de::IgnoredAny;

use super::envelope::Envelope;
use crate::text_file::{MAX_RECORD, TextFile, TextLine};

/// Reads the objects of a file.
pub(super) struct JsonReader {
    path: PathBuf,
    text: TextFile,
    state: ReaderState,
    /// The outer objects, if the records are in an array inside them.
    envelope: Option<Envelope>,
}

/// A piece of JSON that should be an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RawObject {
    /// The number of its first line.
    pub(super) line: u64,
    /// The text of the object, or an error if it is too long.
    pub(super) text: Result<String, String>,
}

/// What comes next. `Lines` and `Sequence` are layouts of the whole file, the others are positions
/// in an array.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReaderState {
    /// One object on each line.
    Lines,
    /// Objects in sequence, each on any number of lines.
    Sequence,
    /// Before an array.
    ArrayStart,
    /// Inside an array, before an object or the end of the array.
    Element,
    /// Inside an array, after an object.
    AfterElement,
    /// After the array, or in an outer object.
    End,
}

impl JsonReader {
    /// Opens a file, and detects its layout from the first line that is not empty.
    pub(super) fn open(path: &Path, encoding: Option<&'static Encoding>) -> anyhow::Result<Self> {
        let mut text = TextFile::open(path, encoding)?;
        let first = loop {
            match text.next_line()? {
                Some(line) if line.text.trim().is_empty() => {}
                other => break other.map(|line| line.text),
            }
        };
        let first = first.unwrap_or_default();
        let state = match serde_json::from_str::<IgnoredAny>(&first) {
            _ if first.trim_start().starts_with('[') => ReaderState::ArrayStart,
            Err(error) if error.is_eof() && !first.is_empty() => ReaderState::Sequence,
            _ => ReaderState::Lines,
        };
        Ok(Self {
            path: path.to_owned(),
            text: TextFile::open(path, encoding)?,
            state,
            envelope: None,
        })
    }

    /// Opens a file whose records are the elements of an array in each outer object.
    pub(super) fn open_member(text: TextFile, member: &str) -> Self {
        Self {
            path: text.path().to_owned(),
            state: ReaderState::End,
            envelope: Some(Envelope::new(text.path(), member)),
            text,
        }
    }

    /// Returns the next object, or `None` at the end. Skips empty lines.
    ///
    /// # Errors
    /// If the rest of the file cannot be split into objects.
    pub(super) fn next_object(&mut self) -> anyhow::Result<Option<RawObject>> {
        if self.state != ReaderState::Lines {
            return self.next_in_document();
        }
        while let Some(line) = self.text.next_line()? {
            if !line.text.trim().is_empty() {
                return Ok(Some(from_line(&line)));
            }
        }
        Ok(None)
    }

    fn next_in_document(&mut self) -> anyhow::Result<Option<RawObject>> {
        while let Some((byte, line)) = self.next_byte()? {
            match (self.state, byte) {
                (_, b' ' | b'\t' | b'\r' | b'\n') => {}
                (ReaderState::ArrayStart, b'[') | (ReaderState::AfterElement, b',') => {
                    self.state = ReaderState::Element;
                }
                (ReaderState::Element | ReaderState::AfterElement, b']') => {
                    self.state = ReaderState::End;
                }
                (ReaderState::Sequence | ReaderState::Element, b'{') => {
                    let text = self.read_object(line)?;
                    if self.state == ReaderState::Element {
                        self.state = ReaderState::AfterElement;
                    }
                    return Ok(Some(RawObject {
                        line,
                        text: Ok(text),
                    }));
                }
                (ReaderState::End, _) => bail!(self.invalid(line, "there is text after the array")),
                _ => bail!(self.invalid(line, "an object is expected here")),
            }
        }
        match self.state {
            ReaderState::Element | ReaderState::AfterElement => {
                bail!(self.invalid(1, "the array never ends"))
            }
            ReaderState::Lines
            | ReaderState::Sequence
            | ReaderState::ArrayStart
            | ReaderState::End => Ok(None),
        }
    }

    /// Returns the next byte, apart from those of the outer objects.
    fn next_byte(&mut self) -> anyhow::Result<Option<(u8, u64)>> {
        if let Some(envelope) = &mut self.envelope
            && self.state == ReaderState::End
            && envelope.enter_array(&mut self.text)?
        {
            self.state = ReaderState::Element;
        }
        self.text.next_byte()
    }

    /// Reads the rest of an object, after its opening brace.
    fn read_object(&mut self, line: u64) -> anyhow::Result<String> {
        let mut bytes = vec![b'{'];
        let mut depth = 1;
        let mut is_string = false;
        let mut is_escaped = false;
        while depth > 0 {
            let Some((byte, _)) = self.text.next_byte()? else {
                bail!(self.invalid(line, "the object that starts here never ends"));
            };
            match byte {
                _ if is_escaped => is_escaped = false,
                b'\\' => is_escaped = is_string,
                b'"' => is_string = !is_string,
                b'{' | b'[' if !is_string => depth += 1,
                b'}' | b']' if !is_string => depth -= 1,
                _ => {}
            }
            bytes.push(byte);
            if bytes.len() > MAX_RECORD {
                let why = format!("the object that starts here is longer than {MAX_RECORD} bytes");
                bail!(self.invalid(line, &why));
            }
        }
        self.text.decode(line, bytes)
    }

    fn invalid(&self, line: u64, why: &str) -> String {
        format!(
            "{}:{line}: {why}; nothing was imported: the file is one JSON document, which must be \
             an array of objects, or a sequence of objects",
            self.path.display()
        )
    }
}

fn from_line(line: &TextLine) -> RawObject {
    let text = if line.is_cut {
        Err(format!("the line is longer than {MAX_RECORD} bytes"))
    } else {
        Ok(line.text.trim().to_owned())
    };
    RawObject {
        line: line.number,
        text,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{JsonReader, MAX_RECORD, RawObject};

    fn objects(content: &str) -> anyhow::Result<Vec<RawObject>> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("objects.json");
        fs::write(&path, content).unwrap();
        let mut objects = JsonReader::open(&path, None)?;
        let mut all = Vec::new();
        while let Some(object) = objects.next_object()? {
            all.push(object);
        }
        Ok(all)
    }

    fn object(line: u64, text: &str) -> RawObject {
        let text = Ok(text.to_owned());
        RawObject { line, text }
    }

    #[test]
    fn with_one_object_per_line_a_bad_line_costs_only_itself() {
        let found = objects("{\"a\": 1}\n\n{\"a\":\n{}\r{\"b\":2}\r\n").unwrap();
        let expected = [
            object(1, "{\"a\": 1}"),
            object(3, "{\"a\":"),
            object(4, "{}"),
            object(5, "{\"b\":2}"),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn arrays_and_sequences_of_objects_are_detected() {
        let two = [object(2, "{\"a\":\"]}\\\"\"}"), object(3, "{\"b\":[{}]}")];
        let array = "[\n{\"a\":\"]}\\\"\"},\n{\"b\":[{}]}\n]\n";
        assert_eq!(objects(array).unwrap(), two);
        let one_line = objects("[{\"a\":1},{\"b\":2}]").unwrap();
        assert_eq!(one_line, [object(1, "{\"a\":1}"), object(1, "{\"b\":2}")]);
        let pretty = objects("{\r\n  \"a\": 1\r\n}\r\n{\r\n}\r\n").unwrap();
        assert_eq!(
            pretty,
            [object(1, "{\r\n  \"a\": 1\r\n}"), object(4, "{\r\n}")]
        );
        assert_eq!(objects("[]").unwrap(), []);
    }

    #[test]
    fn an_invalid_document_is_refused_as_a_whole() {
        for (content, why) in [
            ("[\n{\"a\":1},\n", ":1: the array never ends"),
            ("[\n1]", ":2: an object is expected"),
            ("[{}\n{}]", ":2: an object is expected"),
            ("[]\n{}", ":2: there is text after"),
            (
                "{\n\"a\": [1}\n",
                ":1: the object that starts here never ends",
            ),
        ] {
            let error = objects(content).unwrap_err().to_string();
            assert!(error.contains(why), "{content}: {error}");
        }
    }

    #[test]
    fn a_line_that_is_too_long_does_not_affect_others() {
        let found = objects(&format!("{{}}\n{}\n{{}}\n", "x".repeat(MAX_RECORD + 5))).unwrap();
        assert!(found[1].text.as_ref().unwrap_err().contains("longer"));
        assert_eq!(found[2], object(3, "{}"));
    }
}
