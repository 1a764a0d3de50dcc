//! Reads the records of a file, and numbers them.
//!
//! Records are numbered from 1, regardless of line feeds and of how many lines a record takes. The
//! number is part of the operation id of the record's write. The line is for error messages.

use std::collections::VecDeque;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use anyhow::{Context, anyhow, ensure};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use super::conversion::Converter;
use super::csv::CsvReader;
use super::doubt::Objection;
use super::header::RequiredFields;
use super::json::JsonReader;
use super::reading::ReadOptions;
use super::record::Record;
use super::table::TableReader;
use crate::compression::inner_name;
use crate::format::Format;
use crate::text_file::{TextFile, open};

/// A file with records.
#[derive(Debug, Clone)]
pub struct SourceFile {
    /// The path of the file.
    pub(crate) file: PathBuf,
    /// The format of the file.
    pub(crate) format: Format,
    pub(super) options: ReadOptions,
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
    file: PathBuf,
    input: RecordInput,
    number: u64,
    /// The last records that were read, which may turn out to be the footer.
    ahead: VecDeque<NumberedRecord>,
    footer: usize,
    converter: Converter,
    /// Whether a value that does not fit its conversion is an error, and not only an objection.
    is_strict: bool,
    /// Remarks about the file, for the user.
    pub(super) notes: Vec<String>,
}

enum RecordInput {
    Table(Box<TableReader>),
    Json(Box<JsonReader>),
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
            options: ReadOptions::default(),
        })
    }

    /// Reads the file, and computes its digest.
    pub(super) fn digest(&self) -> anyhow::Result<ContentDigest> {
        let mut file = open(&self.file)?;
        let mut hasher = Xxh3::new();
        // Another member has other records.
        let member = self.options.records_in.as_deref();
        hasher.update(member.unwrap_or_default().as_bytes());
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

    /// Identifies the options that change the contents of records; zero for the defaults.
    pub(super) fn options_digest(&self) -> u64 {
        match self.options.description().as_bytes() {
            [] => 0,
            description => xxh3_64(description),
        }
    }

    /// Tells a file from one that was saved later with the same content, or is read in another way.
    pub(super) fn stamp(&self) -> anyhow::Result<u64> {
        let metadata = open(&self.file)?.metadata()?;
        let saved = (metadata.mtime(), metadata.mtime_nsec());
        let all = (saved, self.options_digest(), self.options.skip_footer);
        Ok(xxh3_64(&serde_json::to_vec(&all)?))
    }

    pub(super) fn text(&self) -> anyhow::Result<TextFile> {
        TextFile::open(&self.file, self.options.encoding)
    }

    /// Opens a table at a line that is not below its header.
    pub(super) fn rows(&self, separator: char, line: u64) -> anyhow::Result<CsvReader> {
        let mut text = self.text()?;
        text.skip_to(line)?;
        Ok(CsvReader::new(
            text,
            separator,
            self.options.dialect.unwrap_or_default(),
        ))
    }

    /// Opens the file, and finds its header if it is a table.
    ///
    /// # Errors
    /// If the file cannot be read, or if the header lacks a required field.
    pub(super) fn records(&self, required: &RequiredFields<'_>) -> anyhow::Result<RecordReader> {
        let (input, notes) = match self.format {
            Format::Jsonl => {
                let objects = match &self.options.records_in {
                    Some(member) => JsonReader::open_member(self.text()?, member),
                    None => JsonReader::open(&self.file, self.options.encoding)?,
                };
                (RecordInput::Json(Box::new(objects)), Vec::new())
            }
            Format::Csv | Format::Tsv => {
                let mut required = required.clone();
                required.names.extend(self.options.conversions.names());
                let (table, notes) = TableReader::open(self, &required)?;
                (RecordInput::Table(Box::new(table)), notes)
            }
        };
        Ok(RecordReader {
            file: self.file.clone(),
            input,
            number: 0,
            ahead: VecDeque::new(),
            footer: self.options.skip_footer.into(),
            converter: Converter::new(&self.options.conversions),
            is_strict: false,
            notes,
        })
    }
}

impl RecordReader {
    /// Prepares the reader for writing, so that no value is stored without its conversion.
    pub(super) fn strict(self) -> Self {
        Self {
            is_strict: true,
            ..self
        }
    }

    /// Returns the next record, or `None` at the end.
    ///
    /// # Errors
    /// If the rest of the file cannot be read, or if a strict reader cannot convert a value.
    pub(super) fn next(&mut self) -> anyhow::Result<Option<NumberedRecord>> {
        while self.ahead.len() <= self.footer {
            let Some(entry) = self.read()? else {
                return Ok(None);
            };
            self.ahead.push_back(entry);
        }
        let mut entry = self.ahead.pop_front();
        if let Some(NumberedRecord {
            line,
            record: Ok(record),
            ..
        }) = &mut entry
        {
            let converted = self.converter.convert(*line, record);
            converted.map_err(|why| anyhow!("{}:{line}: {why}", self.file.display()))?;
            ensure!(
                !self.is_strict || self.converter.objections().next().is_none(),
                "{}:{line}: the file has changed during the import; the records written so far are \
                 kept: put the file back, and run the same command again",
                self.file.display()
            );
        }
        Ok(entry)
    }

    fn read(&mut self) -> anyhow::Result<Option<NumberedRecord>> {
        let next = match &mut self.input {
            RecordInput::Table(table) => table.next()?,
            RecordInput::Json(objects) => objects.next_object()?.map(|object| {
                let record = object.text.and_then(|text| Record::from_json(&text));
                (object.line, record)
            }),
        };
        Ok(next.map(|(line, record)| {
            self.number += 1;
            NumberedRecord {
                number: self.number,
                line,
                record,
            }
        }))
    }

    /// Whether the file is a table that `export` has written, whose cells mean what they say.
    pub(super) fn is_exported_table(&self) -> bool {
        matches!(&self.input, RecordInput::Table(table) if table.is_export())
    }

    /// Returns a field that is to be converted, but that no record has had so far.
    pub(super) fn unseen_field(&self) -> Option<&str> {
        self.converter.unseen()
    }

    /// Returns why the rows so far may have been misread.
    pub(super) fn objections(self) -> Vec<Objection> {
        let mut objections = match self.input {
            RecordInput::Table(table) => table.objections(),
            RecordInput::Json(_) => Vec::new(),
        };
        objections.extend(self.converter.objections());
        objections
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
