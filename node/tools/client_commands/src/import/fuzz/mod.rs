//! The fuzz target for the readers of the import. It is here because they are private.
//! `documents` has the target for the import of documents.
//!
//! ```text
//!   input = u8 format | u8 kind | u8 what is written | the file
//! ```

#![expect(clippy::expect_used, reason = "a panic reports a finding")]

pub mod documents;

use std::io::Write;
use std::path::Path;

use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use tempfile::NamedTempFile;

use super::csv::CsvReader;
use super::dialect::Dialect;
use super::json::JsonReader;
use super::{Format, ImportPlan, KeySpec, SourceFile, ValueSpec};
use crate::export::ExportRecord;
use crate::text_file::TextFile;
use starling::Kind;

/// Reads a file as an import does, and compares the result with that of another parser.
///
/// # Panics
/// On a finding.
pub fn check(input: &[u8]) {
    let Some((&[format, kind, value], content)) = input.split_first_chunk() else {
        return;
    };
    let (file, source) = source_with(format, content);
    convert_all(&source, &plan(kind, value));

    // The other parsers know no byte-order marks, and no compression.
    let text = str::from_utf8(content).ok();
    let text = text.filter(|text| !text.contains(['\x03', '\x18']) && !text.starts_with("BZh"));
    match (
        text.filter(|text| !text.starts_with('\u{feff}')),
        source.format,
    ) {
        (Some(text), Format::Csv) => compare_rows(file.path(), text, b','),
        (Some(text), Format::Tsv) => compare_rows(file.path(), text, b'\t'),
        (Some(text), Format::Jsonl) => compare_objects(file.path(), text),
        (None, _) => {}
    }
}

/// Returns the inputs that the fuzzer starts with.
pub fn seeds() -> Vec<Vec<u8>> {
    let files: [([u8; 3], &str); 9] = [
        ([0, 0, 0], "id,n\r\n1,\"a,\"\"b\"\"\nc\"\r\n\n2,größe\r\n"),
        (
            [0, 1, 1],
            "sep=;\nA title\n ID ; n ;;\n1; 1.2e1 ;;\n2;1.000;;",
        ),
        ([1, 6, 1], "id\tn\n1\ton\n2\t-5\n"),
        (
            [0, 0, 2],
            "key,sort,kind,value,expires\nk,s,value,v,2026-12-24T18:00:00Z\n",
        ),
        (
            [2, 0, 0],
            "{\"id\":1,\"n\":{\"b\":[1e2,\"\\u0041\"]}}\n{\"ID\":\"x\",\"n\":null}\n",
        ),
        (
            [2, 1, 1],
            "[\n{\"id\":\"]}\\\"\",\"n\":-12.0},\n{\"id\":2,\"n\":3}\n]",
        ),
        ([2, 1, 1], "{\n\"id\":1,\n\"n\":2\n}\n{\"id\":2}"),
        ([2, 0, 2], EXPORTED_VALUE),
        ([2, 12, 2], EXPORTED_MAP),
    ];
    let utf8 = files.map(|(head, text)| [&head, text.as_bytes()].concat());
    let utf16 = "\u{feff}id,n\n🦜,1\n".encode_utf16();
    let utf16 = [0; 3].into_iter().chain(utf16.flat_map(u16::to_le_bytes));
    utf8.into_iter().chain([utf16.collect()]).collect()
}

/// Saves the content in a file, which is removed when the first result is dropped.
fn source_with(format: u8, content: &[u8]) -> (NamedTempFile, SourceFile) {
    let mut file = NamedTempFile::new().expect("a temporary file can be created");
    file.write_all(content)
        .expect("a temporary file can be written");
    let format = choose(&[Format::Csv, Format::Tsv, Format::Jsonl], format);
    let source = SourceFile::new(file.path().to_owned(), Some(format));
    (file, source.expect("the format is given"))
}

fn plan(kind: u8, value: u8) -> ImportPlan {
    let field = ValueSpec::Field("n".to_owned());
    ImportPlan {
        bucket: "b".to_owned(),
        kind: choose(&Kind::ALL, kind).0,
        key: KeySpec::field("id"),
        value: choose(&[ValueSpec::Record, field, ValueSpec::Exported], value),
        replaces: false,
        w: None,
        durability: None,
        ttl: None,
        is_permanent: false,
        bucket_ttl: starling::BucketTtl::default(),
        is_strong: false,
        shape: None,
    }
}

fn choose<T: Clone>(choices: &[T], byte: u8) -> T {
    choices[usize::from(byte) % choices.len()].clone()
}

/// Every record is JSON as a whole, and an export of its write gives the same write.
fn convert_all(source: &SourceFile, plan: &ImportPlan) {
    let Ok(mut records) = source.records(&plan.required_fields()) else {
        return;
    };
    let mut line = 0;
    while let Ok(Some(entry)) = records.next() {
        assert!(entry.line >= line, "the lines go backwards");
        line = entry.line;
        let Ok(record) = entry.record else { continue };
        serde_json::from_str::<IgnoredAny>(&record.text()).expect("a record is JSON");
        // An export has the registers of a sketch, not the elements that were added to it.
        if let Ok(write) = plan.convert(&record)
            && write.kind != Kind::Sketch
        {
            let exported = write.to_json().expect("a write can be exported");
            assert_eq!(ExportRecord::from_json(&exported), Ok(write));
        }
    }
}

/// The rows up to the first refused one are those that the crate `csv` finds.
fn compare_rows(path: &Path, text: &str, separator: u8) {
    let file = TextFile::open(path, None).expect("the file is UTF-8");
    let mut ours = CsvReader::new(file, char::from(separator), Dialect::Quoted);
    ours.set_padding(Vec::new());
    let mut builder = csv::ReaderBuilder::new();
    builder
        .delimiter(separator)
        .has_headers(false)
        .flexible(true);
    let theirs = builder.from_reader(text.as_bytes()).into_records();
    let mut theirs = theirs
        .map(|row| row.expect("the crate accepts any text"))
        .filter(|row| row.iter().any(|field| !field.trim().is_empty()));
    while let Ok(row) = ours.next_row() {
        let expected = theirs.next();
        let expected = expected.map(|row| row.iter().map(str::to_owned).collect());
        assert_eq!(row.as_ref().map(|row| &row.fields), expected.as_ref());
        if row.is_none() {
            return;
        }
    }
}

/// An array of objects is split as `serde_json` splits it.
fn compare_objects(path: &Path, text: &str) {
    let Ok(theirs) = serde_json::from_str::<Vec<&RawValue>>(text) else {
        return;
    };
    let mut ours = JsonReader::open(path, None).expect("the file is UTF-8");
    for expected in theirs.iter().map(|value| value.get()) {
        let object = ours.next_object().ok().flatten();
        let object = object.and_then(|object| object.text.ok());
        if !expected.starts_with('{') {
            return assert_eq!(object, None);
        }
        assert_eq!(object.as_deref(), Some(expected));
    }
    assert!(matches!(ours.next_object(), Ok(None)));
}

const EXPORTED_VALUE: &str = concat!(
    r#"{"key":"k","sort":"s","kind":"value","value":{"hex":"ff00"},"#,
    r#""expires":"2026-12-24T18:00:00.000Z","beside":true}"#,
);
const EXPORTED_MAP: &str = concat!(
    r#"{"key":"k","kind":"map","fields":[{"name":["a","b"],"kind":"counter","value":5},"#,
    r#"{"name":["c"],"kind":"set","elements":["x"]},{"name":["d"],"kind":"list","items":["y"]},"#,
    r#"{"name":["e"],"kind":"hll","registers":[{"hex":"00"}]}]}"#,
);

#[cfg(test)]
mod tests {
    use super::{check, seeds};

    #[test]
    fn the_seeds_pass_the_check() {
        seeds().iter().for_each(|seed| check(seed));
    }
}
