//! Reads the records of a file, and numbers them.
//!
//! Records are numbered from 1, regardless of line feeds and of how many lines a record takes. The
//! number is part of the operation id of the record's write. The line is for error messages.

use std::io::Read;
use std::path::PathBuf;

use anyhow::Context;
use xxhash_rust::xxh3::Xxh3;

use super::csv::{BACKSLASH_ESCAPES, CsvReader};
use super::header::{self, RequiredFields};
use super::json::JsonReader;
use super::record::Record;
use crate::compression::inner_name;
use crate::export::Unescaper;
use crate::format::Format;
use crate::text_file::open;

/// A file with records.
#[derive(Debug, Clone)]
pub struct SourceFile {
    /// The path of the file.
    pub(crate) file: PathBuf,
    /// The format of the file.
    pub(crate) format: Format,
    /// The separator of the fields; `None` to detect it.
    pub(crate) separator: Option<char>,
    /// The member of an outer JSON object whose elements are the records.
    pub(crate) records_in: Option<String>,
    /// Whether the headings of a table must match exactly, and its cells keep all spaces.
    pub(crate) is_verbatim: bool,
}

/// A record, or an error, with its place in the file.
#[derive(Debug)]
pub(super) struct NumberedRecord {
    /// The number of the record, from 1.
    pub(super) number: u64,
    /// The number of its first line, from 1.
    pub(super) line: u64,
    /// The record, or what is wrong with it.
    pub(super) record: Result<Record, String>,
}

/// Identifies the content of a file.
pub(super) type ContentDigest = u128;

/// Reads the records of a file.
pub(super) struct RecordReader {
    input: RecordInput,
    number: u64,
    /// Remarks about the file, for the user.
    pub(super) notes: Vec<String>,
}

enum RecordInput {
    Table {
        rows: CsvReader,
        header: Vec<String>,
        /// Set if `export` has written the table, and escaped its formulas.
        unescaper: Option<Unescaper>,
    },
    Json(JsonReader),
}

impl SourceFile {
    /// Describes a file. Without a format, its name decides.
    pub fn new(file: PathBuf, format: Option<Format>) -> anyhow::Result<Self> {
        let format = match format {
            Some(format) => format,
            None => Format::from_name(&inner_name(&file))?,
        };
        Ok(Self {
            file,
            format,
            separator: None,
            records_in: None,
            is_verbatim: false,
        })
    }

    /// Reads the file, and computes its digest.
    pub(super) fn digest(&self) -> anyhow::Result<ContentDigest> {
        let mut file = open(&self.file)?;
        let mut hasher = Xxh3::new();
        // Another member has other records.
        hasher.update(self.records_in.as_deref().unwrap_or_default().as_bytes());
        let mut buffer = vec![0; 64 * 1024];
        loop {
            let length = file.read(&mut buffer);
            let length = length.with_context(|| self.file.display().to_string())?;
            match buffer.get(..length) {
                Some(read) if !read.is_empty() => hasher.update(read),
                _ => return Ok(hasher.digest128()),
            }
        }
    }

    /// Opens a table to read up to its header.
    pub(super) fn rows(&self, separator: char) -> anyhow::Result<CsvReader> {
        let mut rows = CsvReader::open(&self.file, separator)?;
        if self.is_verbatim {
            rows.set_padding(Vec::new());
        }
        Ok(rows)
    }

    /// Opens the file, and finds its header if it is a table.
    ///
    /// # Errors
    /// If the file cannot be read, or if the header lacks a required field.
    pub(super) fn records(&self, required: &RequiredFields<'_>) -> anyhow::Result<RecordReader> {
        let (input, notes) = match self.format {
            Format::Jsonl => {
                let objects = match &self.records_in {
                    Some(member) => JsonReader::open_member(&self.file, member)?,
                    None => JsonReader::open(&self.file)?,
                };
                (RecordInput::Json(objects), Vec::new())
            }
            Format::Csv | Format::Tsv => {
                let table = header::find(self, required)?;
                let mut rows = self.rows(table.separator)?;
                while let Some(row) = rows.next_row()?
                    && row.line < table.line
                {}
                rows.set_padding(table.padding);
                let mut header = table.header;
                let unescaper = Unescaper::of_header(&mut header);
                let table_input = RecordInput::Table {
                    rows,
                    header,
                    unescaper,
                };
                (table_input, table.notes)
            }
        };
        Ok(RecordReader {
            input,
            number: 0,
            notes,
        })
    }
}

impl RecordReader {
    /// Returns the next record, or `None` at the end.
    ///
    /// # Errors
    /// If the rest of the file cannot be read.
    pub(super) fn next(&mut self) -> anyhow::Result<Option<NumberedRecord>> {
        let (line, record) = match &mut self.input {
            RecordInput::Table {
                rows,
                header,
                unescaper,
            } => {
                let Some(mut row) = rows.next_row()? else {
                    return Ok(None);
                };
                if let Some(unescaper) = unescaper {
                    unescaper.unescape(&mut row.fields);
                }
                let record = Record::from_row(header, row.fields);
                let explain = |why| match row.has_backslash_quote {
                    true => format!("{why}; {BACKSLASH_ESCAPES}"),
                    false => why,
                };
                (row.line, record.map_err(explain))
            }
            RecordInput::Json(objects) => match objects.next_object()? {
                Some(object) => {
                    let record = object.text.and_then(|text| Record::from_json(&text));
                    (object.line, record)
                }
                None => return Ok(None),
            },
        };
        self.number += 1;
        Ok(Some(NumberedRecord {
            number: self.number,
            line,
            record,
        }))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::{Format, NumberedRecord, RequiredFields, SourceFile};

    fn read(name: &str, content: &str) -> (u128, Vec<NumberedRecord>) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(name);
        fs::write(&path, content).unwrap();
        let source = SourceFile::new(path, None).unwrap();
        let required = RequiredFields {
            names: vec!["id"],
            all_columns: false,
        };
        let mut records = source.records(&required).unwrap();
        let mut all = Vec::new();
        while let Some(entry) = records.next().unwrap() {
            all.push(entry);
        }
        (source.digest().unwrap(), all)
    }

    #[test]
    fn records_are_numbered_and_know_their_lines() {
        for end in ["\n", "\r\n", "\r"] {
            let content = "id,note\n1,\"a\nb\"\n\n2,c\n3\n".replace('\n', end);
            let (_, all) = read("a.csv", &content);
            let places: Vec<_> = all.iter().map(|entry| (entry.number, entry.line)).collect();
            assert_eq!(places, [(1, 2), (2, 5), (3, 6)], "{end:?}");
            let first = all[0].record.as_ref().unwrap();
            assert_eq!(first.field("note").unwrap(), format!("a{end}b"));
            assert!(all[2].record.is_err());
            let (_, all) = read("a.jsonl", &format!("{{}}{end}{end}[1]{end}{{\"b\":1}}"));
            let places: Vec<_> = all.iter().map(|entry| (entry.number, entry.line)).collect();
            assert_eq!(places, [(1, 1), (2, 3), (3, 4)], "{end:?}");
            assert!(
                all[1]
                    .record
                    .as_ref()
                    .unwrap_err()
                    .contains("not an object")
            );
        }
    }

    #[test]
    fn a_row_that_an_escaped_quote_has_split_is_refused_with_that_cause() {
        let (_, all) = read("a.csv", "id,note\n1,\"5\\\", or more\"\n2,\"C:\\\"\n");
        assert!(all[0].record.as_ref().unwrap_err().contains("backslashes"));
        assert_eq!(
            all[1].record.as_ref().unwrap().field("note").unwrap(),
            r"C:\"
        );
    }

    #[test]
    fn the_name_of_a_file_tells_its_format_in_any_case() {
        for (name, format) in [
            ("a.CSV", Format::Csv),
            ("a.Tsv", Format::Tsv),
            ("a.JSONL", Format::Jsonl),
            ("a.NdJson", Format::Jsonl),
            ("a.json", Format::Jsonl),
            ("a.json.gz", Format::Jsonl),
            ("a.csv.ZST", Format::Csv),
        ] {
            assert_eq!(SourceFile::new(name.into(), None).unwrap().format, format);
        }
        assert!(Format::from_name(Path::new("a.txt")).is_err());
    }

    #[test]
    fn the_digest_identifies_the_content() {
        let (one, _) = read("a.jsonl", "{}\n");
        let (other, _) = read("a.jsonl", "{} \n");
        assert_ne!(one, other);
    }
}
