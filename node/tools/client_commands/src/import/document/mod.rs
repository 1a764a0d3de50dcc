//! Turns a record into the edits of a document, in the encoding that the header of
//! `client/src/bucket/documents/mapping/mod.rs` describes.
//!
//! No type is guessed. That encoding stores the string `"36"` and the number 36 as the same text,
//! so a cell is stored as written, and the struct that reads the cell decides its type. The kind of
//! a field comes from an option, or else from the bucket's shape.
//!
//! Files: `set_cell` the elements in a cell · `stored` the document that a key already has ·
//! `types` the JSON types of the fields.

mod set_cell;
mod stored;
mod types;

use std::collections::BTreeSet;

use clap::Args;
use serde_bytes::ByteBuf;
use serde_json::value::RawValue;

use super::names::{self, quote};
use super::number::{switch, whole_number, whole_number_of_table};
use super::record::{JsonObject, Record, members, to_text};
use crate::exit::UsageError;
use starling::wire::{Edit, MAX_ELEMENTS, Mutation, ValueType, check_path};
use starling::{Kind, Shape, compact_json};
pub(super) use stored::fit_to;
use types::Types;
pub(super) use types::{FieldTypes, TypeSummary};
use views::column::{self, column_of};
use views::text::group_digits;

/// The options that say how the fields of documents are stored.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct DocumentOptions {
    /// For documents: a field that is a `Counter`, such as 'visits' or 'stats.visits'. The counter
    /// is set to the number in the file. May be repeated.
    #[arg(long = "counter-field", value_name = "FIELD")]
    pub(super) counters: Vec<String>,
    /// For documents: a field that is a `Set`. The file has a JSON array, or a cell such as
    /// 'a, b' or '{a,b}'. May be repeated.
    #[arg(long = "set-field", value_name = "FIELD")]
    pub(super) sets: Vec<String>,
    /// For documents: a field that is stored as one piece of JSON, like a `Whole`. May be repeated.
    #[arg(long = "whole-field", value_name = "FIELD")]
    pub(super) wholes: Vec<String>,
}

/// How records become documents. By default, objects are nested maps, and other fields registers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DocumentSpec {
    named: Vec<NamedField>,
}

/// A field that an option names.
#[derive(Debug, Clone, PartialEq, Eq)]
struct NamedField {
    name: String,
    path: Vec<String>,
    storage: Storage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Storage {
    Plain,
    Counter,
    Set,
    Whole,
    /// Only a shape asks for the rest.
    List,
    Extreme(Kind),
    Flag(Kind),
}

impl Storage {
    /// Returns the storage that a shape asks for, unless an option has chosen one.
    fn or_of(self, shape: &Shape, value: &str) -> Self {
        match shape {
            _ if self != Self::Plain => self,
            Shape::Register(ValueType::Json) => Self::Whole,
            Shape::Register(ValueType::Enum(_)) if value.starts_with('{') => Self::Whole,
            Shape::Set(_) => Self::Set,
            Shape::List(_) => Self::List,
            Shape::Scalar(Kind::Counter) => Self::Counter,
            Shape::Scalar(kind @ (Kind::Max | Kind::Min)) => Self::Extreme(*kind),
            Shape::Scalar(kind) => Self::Flag(*kind),
            _ => Self::Plain,
        }
    }
}

impl DocumentOptions {
    pub(super) fn is_empty(&self) -> bool {
        self.counters.is_empty() && self.sets.is_empty() && self.wholes.is_empty()
    }

    pub(super) fn into_spec(self) -> Result<DocumentSpec, UsageError> {
        let mut named: Vec<NamedField> = Vec::new();
        for (storage, fields) in [
            (Storage::Counter, self.counters),
            (Storage::Set, self.sets),
            (Storage::Whole, self.wholes),
        ] {
            // Sorted, so that the order of the options does not matter to the progress file.
            for name in BTreeSet::from_iter(fields) {
                let path = path_of(&name);
                let overlaps = |other: &&NamedField| {
                    other.path.starts_with(&path) || path.starts_with(&other.path)
                };
                if let Some(NamedField { name: other, .. }) = named.iter().find(overlaps) {
                    return Err(UsageError(format!(
                        "the options for the fields {other} and {name} overlap; nothing was \
                         imported: remove one of them"
                    )));
                }
                named.push(NamedField {
                    name,
                    path,
                    storage,
                });
            }
        }
        Ok(DocumentSpec { named })
    }
}

impl DocumentSpec {
    /// Returns the fields that the options name.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.named.iter().map(|field| field.name.as_str())
    }

    /// Whether an option names this column as a counter.
    pub(super) fn is_counter(&self, heading: &str) -> bool {
        let mut counters = self
            .named
            .iter()
            .filter(|it| it.storage == Storage::Counter);
        counters.any(|field| names::is_same_trimmed(&field.name, heading))
    }

    /// Returns the edits that create the document in an empty key.
    pub(super) fn edits(&self, record: &Record, shape: &Shape) -> Result<Vec<Edit>, String> {
        let mut edits = Vec::new();
        if let Some(json) = record.json() {
            let mut push = |path: &[String], storage, json: &str| {
                push_field(path, of_json(storage, shape.at(path), json), &mut edits)
            };
            self.visit_values(shape, &[], Storage::Plain, json, &mut push)?;
        }
        let mut paths = Vec::new();
        for (heading, cell) in record.filled_cells() {
            if heading.is_empty() {
                return Err(format!(
                    "the column with {} has no name: give it a heading",
                    quote(cell)
                ));
            }
            let (path, storage) = self.column(heading);
            let shape = shape.at(&path);
            let content = of_cell(storage.or_of(shape, cell), shape, cell);
            push_field(&path, content, &mut edits)?;
            paths.push((path, heading));
        }
        check_columns(paths)?;
        let values: usize = edits.iter().map(|edit| edit.mutation.rows()).sum();
        if values > MAX_ROWS {
            return Err(format!(
                "the record has {} fields and elements, and the limit is 20,000: pass a large \
                 object to --whole-field, or split the record",
                group_digits(values as u64)
            ));
        }
        if edits.is_empty() {
            return Err("all fields are empty, so the document would not exist".to_owned());
        }
        Ok(edits)
    }

    /// Returns the field of a column, and the storage that an option has chosen for it.
    fn column(&self, heading: &str) -> (Vec<String>, Storage) {
        let is_meant = |field: &&NamedField| names::is_same_trimmed(&field.name, heading);
        match self.named.iter().find(is_meant) {
            Some(field) => (field.path.clone(), field.storage),
            None => (path_of(heading), Storage::Plain),
        }
    }

    /// Returns the fields of an exported record that become registers, although the export may have
    /// written a counter, a flag, a set or the like.
    pub(super) fn doubtful_registers(&self, record: &Record, shape: &Shape) -> Vec<String> {
        let mut fields = Vec::new();
        let mut note = |path: &[String], storage, text: &str| {
            let is_plain = storage == Storage::Plain && shape.at(path).kind().is_none();
            let is_number = text.parse::<i64>().is_ok_and(|it| it.to_string() == text);
            let may_merge = is_number || text.starts_with('[') || text.parse::<bool>().is_ok();
            fields.extend((is_plain && may_merge).then(|| column_of(path)));
            Ok(())
        };
        let json = record.json().unwrap_or("{}");
        (self.visit_values(shape, &[], Storage::Plain, json, &mut note)).unwrap_or_default();
        for (heading, cell) in record.filled_cells() {
            let (path, storage) = self.column(heading);
            note(&path, storage, cell).unwrap_or_default();
        }
        fields
    }

    /// Notes the types of the values of a valid JSON record, unless the shape keeps them.
    pub(super) fn note_types(&self, record: &Record, shape: &Shape, types: &mut FieldTypes) {
        let mut note = |path: &[String], storage, json: &str| {
            let values = match storage {
                _ if shape.at(path).kind().is_some() => Vec::new(),
                Storage::Set => elements_of(json)?,
                Storage::Plain | Storage::Whole => vec![json],
                _ => Vec::new(),
            };
            for value in values {
                let has_text = value.starts_with('"') && storage != Storage::Whole;
                let has_json = !has_text;
                types.add(path, Types { has_text, has_json });
            }
            Ok(())
        };
        self.visit_values(
            shape,
            &[],
            Storage::Plain,
            record.json().unwrap_or("{}"),
            &mut note,
        )
        .unwrap_or_default();
    }

    /// Calls `visit` for each value that becomes a field. Members inherit the storage of their
    /// object, which is how a map of counters is named.
    fn visit_values(
        &self,
        shape: &Shape,
        parent: &[String],
        inherited: Storage,
        json: &str,
        visit: &mut impl FnMut(&[String], Storage, &str) -> Result<(), String>,
    ) -> Result<(), String> {
        for (name, value) in self.members(parent, json)? {
            let path = [parent, &[name]].concat();
            let named = self.named.iter().find(|field| field.path == path);
            let storage = named.map_or(inherited, |field| field.storage);
            let json = value.get();
            let storage = storage.or_of(shape.at(&path), json);
            if json.starts_with('{') && storage != Storage::Whole {
                self.visit_values(shape, &path, storage, json, visit)?;
            } else if json != "null" {
                visit(&path, storage, json)?;
            }
        }
        Ok(())
    }

    /// Parses an object. Members that an option names get the option's spelling, as columns do.
    fn members<'a>(&self, parent: &[String], json: &'a str) -> Result<JsonObject<'a>, String> {
        let mut members = members(json)?;
        let wanted = self
            .named
            .iter()
            .filter_map(|field| field.path.strip_prefix(parent)?.first());
        for name in wanted.clone() {
            let similar = members.keys().filter(|own| {
                names::is_similar(own, name) && wanted.clone().all(|other| other != *own)
            });
            let similar: Vec<&str> = similar.map(String::as_str).collect();
            if !similar.is_empty() && !members.contains_key(name) {
                let own = names::find(name, &similar)?.to_owned();
                let value = members.remove(&own);
                members.extend(value.map(|value| (name.clone(), value)));
            }
        }
        Ok(members)
    }

    /// Whether a record has a named field, even an empty one. A row has all named fields, because
    /// the header of its table was checked.
    pub(super) fn has_field(&self, record: &Record, name: &str) -> bool {
        let path = path_of(name);
        record.json().is_none_or(|json| {
            let found = path
                .iter()
                .enumerate()
                .try_fold(json, |json, (depth, name)| {
                    let mut members = self.members(path.get(..depth)?, json).ok()?;
                    members.remove(name).map(RawValue::get)
                });
            found.is_some()
        })
    }
}

/// Returns the path that a heading or an option stands for.
pub(super) fn path_of(text: &str) -> Vec<String> {
    column::path_of(names::trim(text))
}

/// Refuses a row in which one filled column is the same field as another, or the map around it.
fn check_columns(mut columns: Vec<(Vec<String>, &str)>) -> Result<(), String> {
    columns.sort();
    let mut pairs = columns.iter().zip(columns.iter().skip(1));
    match pairs.find(|((outer, _), (inner, _))| inner.starts_with(outer)) {
        None => Ok(()),
        Some(((path, first), (_, second))) => Err(format!(
            "the columns {first:?} and {second:?} would be two fields called {}: rename one of \
             them, or write \\. for a dot that does not nest",
            column_of(path)
        )),
    }
}

/// The content of a field that is not a map.
enum Content {
    Register(String),
    Counter(i64),
    Set(BTreeSet<String>),
    List(Vec<String>),
    Other(Kind, Mutation),
}

fn of_json(storage: Storage, shape: &Shape, json: &str) -> Result<Content, String> {
    let text = |json: &str| {
        let text = to_text(json).map_err(|error| error.to_string())?;
        text.ok_or_else(|| "a set or a list cannot hold null".to_owned())
    };
    let whole = |json: &str| compact_json(json).map_err(|error| error.to_string());
    let element = |json: &str| match shape.value_type() {
        Some(ValueType::Json) => whole(json),
        _ => text(json),
    };
    let elements = || {
        elements_of(json)?
            .into_iter()
            .map(element)
            .collect::<Result<Vec<_>, _>>()
    };
    Ok(match storage {
        Storage::Plain => Content::Register(text(json)?),
        Storage::Whole => Content::Register(whole(json)?),
        Storage::Counter => Content::Counter(whole_number(&text(json)?)?),
        Storage::Set => Content::Set(elements()?.into_iter().collect()),
        Storage::List => Content::List(elements()?),
        Storage::Extreme(kind) => {
            Content::Other(kind, Mutation::Offer(whole_number(&text(json)?)?))
        }
        Storage::Flag(kind) => Content::Other(kind, Mutation::Switch(switch(&text(json)?)?)),
    })
}

fn elements_of(json: &str) -> Result<Vec<&str>, String> {
    // The parser's error would repeat a whole string.
    if !json.trim_start().starts_with('[') {
        return Err(format!("it needs a JSON array, not {}", quote(json)));
    }
    let elements: Vec<&RawValue> =
        serde_json::from_str(json).map_err(|error| format!("it needs a JSON array ({error})"))?;
    Ok(elements.into_iter().map(RawValue::get).collect())
}

fn of_cell(storage: Storage, shape: &Shape, cell: &str) -> Result<Content, String> {
    match storage {
        Storage::Plain => Ok(Content::Register(cell.to_owned())),
        Storage::Counter => whole_number_of_table(cell).map(Content::Counter),
        Storage::Whole => {
            let json: &RawValue = serde_json::from_str(cell).map_err(|error| {
                format!("it needs JSON, but the cell has {} ({error})", quote(cell))
            })?;
            of_json(storage, shape, json.get())
        }
        Storage::Set if !cell.trim_start().starts_with('[') => {
            set_cell::elements(cell).map(Content::Set)
        }
        Storage::Set | Storage::List => of_json(storage, shape, cell),
        Storage::Extreme(kind) => {
            whole_number_of_table(cell).map(|number| Content::Other(kind, Mutation::Offer(number)))
        }
        Storage::Flag(kind) => switch(cell).map(|on| Content::Other(kind, Mutation::Switch(on))),
    }
}

/// Adds the edits of one field, or returns an error that names the field.
fn push_field(
    names: &[String],
    content: Result<Content, String>,
    edits: &mut Vec<Edit>,
) -> Result<(), String> {
    let invalid = |why: String| format!("the field {}: {why}", quote(&names.join(".")));
    let path: Vec<ByteBuf> = names.iter().cloned().map(ByteBuf::from).collect();
    check_path(&path).map_err(|error| {
        invalid(format!(
            "{error}: rename the field, or pass its parent to --whole-field"
        ))
    })?;
    let (kind, mutations) = match content.map_err(invalid)? {
        Content::Register(text) => (Kind::Register, vec![Mutation::Put(ByteBuf::from(text))]),
        Content::Counter(count) => (Kind::Counter, vec![Mutation::Increment(count)]),
        Content::Other(kind, mutation) => (kind, vec![mutation]),
        Content::List(items) if items.is_empty() => return Ok(()),
        Content::List(items) => {
            let items = items.into_iter().map(ByteBuf::from);
            (Kind::List, vec![Mutation::insert(items.collect())])
        }
        Content::Set(elements) => {
            let elements: Vec<ByteBuf> = elements.into_iter().map(ByteBuf::from).collect();
            let chunks = elements.chunks(MAX_ELEMENTS);
            (
                Kind::Set,
                chunks.map(|chunk| Mutation::Add(chunk.to_vec())).collect(),
            )
        }
    };
    for mutation in mutations {
        mutation
            .check()
            .map_err(|error| invalid(error.to_string()))?;
        edits.push(Edit {
            path: path.clone(),
            kind,
            mutation,
        });
    }
    Ok(())
}

/// The rows of a conditional write: twice the default of `limits.rows_per_operation`.
pub(super) const MAX_ROWS: usize = 20_000;

#[cfg(test)]
mod tests;
