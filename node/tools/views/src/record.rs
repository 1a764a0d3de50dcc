//! A document as a plain record, which any program can read: a JSON object, or the cells of a row.
//!
//! A register holds `36` for both the number and the text. So a register is a string, unless the
//! bucket's shape or the caller says that its field holds JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

use crate::bytes::JsonBytes;
use crate::column::{column_of, path_of};
use crate::text::escape;
use starling::wire::{KEY_MEMBER, SORT_MEMBER};
use starling::{Client, Error, FieldState, Key, Kind, MapState, Shape, State};

/// How documents become records.
#[derive(Clone, PartialEq, Eq)]
pub struct RecordForm {
    /// The paths of the fields that hold JSON, as do all fields below them. In order.
    json_fields: Vec<Vec<String>>,
    has_key: bool,
    shape: Option<Arc<Shape>>,
}

/// The members of a record or of an object in it. The key comes first.
#[derive(Debug)]
pub struct PlainRecord(Vec<(String, Member)>);

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Member {
    Bytes(JsonBytes),
    Json(Box<RawValue>),
    Number(i64),
    Estimate(u64),
    Flag(bool),
    Array(Vec<Self>),
    Object(PlainRecord),
}

/// Why a document is no plain record. The message names the field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoRecord {
    /// A name is taken by fields of several kinds.
    #[error("{0} is the name of several fields, of different kinds: remove all but one")]
    SeveralKinds(String),
    /// A value has siblings.
    #[error("the field {0} has siblings: merge them")]
    Siblings(String),
    /// A name, or a value for a cell, is not UTF-8.
    #[error("the field {0} has bytes that are not text: only the form with kinds can show them")]
    NotText(String),
    /// The document has a field with the name that the key would get, and with another value.
    #[error(
        "the field {0} differs from the key, which gets that name: leave out the key, with \
         --no-key or no_key=true"
    )]
    NameOfKey(&'static str),
}

impl RecordForm {
    /// Creates the form. The fields are named like the columns of a table.
    pub fn new<N: AsRef<str>>(json_fields: &[N], has_key: bool) -> Self {
        let mut json_fields = Vec::from_iter(json_fields.iter().map(|it| path_of(it.as_ref())));
        json_fields.sort();
        Self {
            json_fields,
            has_key,
            shape: None,
        }
    }

    /// Returns the form of a bucket's records if the bucket has a shape, and so needs no options.
    pub async fn of_shape(client: &Client, bucket: &str) -> Result<Option<Self>, Error> {
        let kind = client.topology().bucket(bucket).map(|bucket| bucket.kind);
        if kind.is_some_and(|kind| kind != Kind::Map) {
            return Ok(None);
        }
        let form = Self::new::<&str>(&[], true)
            .in_bucket(client, bucket)
            .await?;
        Ok(Some(form).filter(|form| form.shape.is_some()))
    }

    /// Adds the shape of a bucket.
    pub async fn in_bucket(self, client: &Client, bucket: &str) -> Result<Self, Error> {
        let shape = client.recent_shape(bucket).await?;
        Ok(Self { shape, ..self })
    }

    /// Converts the state of a key; `None` unless that is a document with a record.
    pub fn record_of_state(&self, key: &Key, state: &State) -> Option<PlainRecord> {
        let document = MapState::try_from(state.clone()).ok()?;
        self.record(key, &document)
            .ok()
            .filter(|_| !document.is_empty())
    }

    /// Converts a document.
    pub fn record(&self, key: &Key, document: &MapState) -> Result<PlainRecord, NoRecord> {
        let shown = self.shape.as_ref().map(|shape| document.shown_by(shape));
        let document = shown.as_ref().unwrap_or(document);
        let PlainRecord(mut members) = self.object(&mut Vec::new(), document, false)?;
        for (name, part) in [(SORT_MEMBER, &key.sort), (KEY_MEMBER, &key.partition)] {
            if !self.has_key || part.is_empty() {
                continue;
            }
            // A document that was imported from a record has the key among its fields.
            let own = members.iter().position(|(own, _)| own == name);
            let member = match own {
                None => Member::Bytes(JsonBytes::of(part)),
                Some(at) if document.register(name).is_some_and(|it| it == &part[..]) => {
                    members.remove(at).1
                }
                Some(_) => return Err(NoRecord::NameOfKey(name)),
            };
            members.insert(0, (name.to_owned(), member));
        }
        Ok(PlainRecord(members))
    }

    fn object(
        &self,
        path: &mut Vec<String>,
        map: &MapState,
        is_in_json_field: bool,
    ) -> Result<PlainRecord, NoRecord> {
        let mut members = BTreeMap::new();
        for (name, _, state) in map.iter() {
            let Ok(name) = str::from_utf8(name) else {
                path.push(escape(name));
                return Err(NoRecord::NotText(column_of(path)));
            };
            path.push(name.to_owned());
            let is_json = is_in_json_field || self.json_fields.binary_search(path).is_ok();
            if let Some(member) = self.member(path, state, is_json)?
                && members.insert(name.to_owned(), member).is_some()
            {
                return Err(NoRecord::SeveralKinds(column_of(path)));
            }
            path.pop();
        }
        Ok(PlainRecord(members.into_iter().collect()))
    }

    /// Converts a field; `None` if it has no value.
    fn member(
        &self,
        path: &mut Vec<String>,
        state: &FieldState,
        is_json: bool,
    ) -> Result<Option<Member>, NoRecord> {
        let values = self.shape.as_ref().and_then(|it| it.at(path).value_type());
        let of = |bytes: &starling::Bytes| {
            Member::of(bytes, is_json || values.is_some_and(|it| it.is_json(bytes)))
        };
        Ok(match state {
            FieldState::Value(siblings) if siblings.len() > 1 => {
                return Err(NoRecord::Siblings(column_of(path)));
            }
            FieldState::Value(siblings) => siblings.first().map(of),
            FieldState::Register(value) => value.as_ref().map(of),
            FieldState::Counter(count) => Some(Member::Number(*count)),
            FieldState::Number(number) => number.map(Member::Number),
            FieldState::Estimate(count) => Some(Member::Estimate(*count)),
            FieldState::Flag(is_on) => Some(Member::Flag(*is_on)),
            FieldState::Set(all) => Some(Member::Array(all.iter().map(of).collect())),
            FieldState::List(items) => {
                let items = items.iter().map(|item| of(&item.value));
                Some(Member::Array(items.collect()))
            }
            FieldState::Map(map) => Some(Member::Object(self.object(path, map, is_json)?)),
        })
    }
}

/// The progress file of an export holds this text. Without a shape it is that of 0.7.0.
impl fmt::Debug for RecordForm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordForm")
            .field("json_fields", &self.json_fields)
            .field("has_key", &self.has_key)
            .finish()?;
        self.shape.iter().try_for_each(|it| write!(f, " {it}"))
    }
}

impl Member {
    /// Converts stored bytes. In a field for JSON, text that is no JSON remains a string.
    fn of(bytes: &[u8], is_json: bool) -> Self {
        let json = is_json.then(|| serde_json::from_slice::<&RawValue>(bytes).ok());
        // Valid JSON has line breaks only between its tokens, and a record takes one line.
        let line = json.flatten().map(|it| it.get().replace(['\n', '\r'], " "));
        let json = line.and_then(|line| RawValue::from_string(line).ok());
        json.map_or_else(|| Self::Bytes(JsonBytes::of(bytes)), Self::Json)
    }
}

impl PlainRecord {
    /// Returns the cells of the record by their columns. Arrays are JSON.
    pub fn into_cells(self) -> Result<BTreeMap<String, String>, NoRecord> {
        let mut cells = BTreeMap::new();
        self.add_cells(&mut Vec::new(), &mut cells)?;
        Ok(cells)
    }

    fn add_cells(
        self,
        path: &mut Vec<String>,
        cells: &mut BTreeMap<String, String>,
    ) -> Result<(), NoRecord> {
        for (name, member) in self.0 {
            path.push(name);
            if let Member::Object(object) = member {
                object.add_cells(path, cells)?;
            } else {
                let column = column_of(path);
                let cell = match member {
                    Member::Bytes(JsonBytes::Text(text)) => Some(text),
                    Member::Bytes(JsonBytes::Binary(_)) => None,
                    other => serde_json::to_string(&other).ok(),
                };
                let cell = cell.ok_or_else(|| NoRecord::NotText(column.clone()))?;
                if cells.insert(column, cell).is_some() {
                    return Err(NoRecord::SeveralKinds(column_of(path)));
                }
            }
            path.pop();
        }
        Ok(())
    }
}

impl Serialize for PlainRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, member)| (name, member)))
    }
}

#[cfg(test)]
mod tests {
    use super::{FieldState, Key, NoRecord, PlainRecord, RecordForm};
    use starling::wire::Field;
    use starling::{Kind, State};

    fn field(name: &str, kind: Kind, state: State) -> Field {
        Field {
            name: name.as_bytes().to_vec().into(),
            kind,
            state,
            is_default: false,
        }
    }

    fn register(name: &str, value: &[u8]) -> Field {
        let state = State::Register(Some(value.to_vec().into()));
        field(name, Kind::Register, state)
    }

    fn record(json_fields: &[&str], fields: Vec<Field>) -> Result<PlainRecord, NoRecord> {
        let FieldState::Map(document) = State::Map(fields).into() else {
            unreachable!()
        };
        RecordForm::new(json_fields, true).record(&Key::new("k", "s"), &document)
    }

    fn order() -> Vec<Field> {
        let sizes = vec![register("a.b", b"1.50"), register("c", b"n/a")];
        let tags = State::Set(vec![b"7".to_vec().into()]);
        vec![
            register("Note", b"[1,\n2]"),
            field("paid", Kind::Flag, State::Flag(true)),
            field("sizes", Kind::Map, State::Map(sizes)),
            field("tags", Kind::Set, tags),
            field("views", Kind::Counter, State::Counter(i64::MIN)),
        ]
    }

    #[test]
    fn a_register_is_a_string_unless_its_field_or_a_map_around_it_is_named() {
        let json = |named: &[&str]| serde_json::to_string(&record(named, order()).unwrap());
        assert_eq!(
            json(&[]).unwrap(),
            r#"{"_key":"k","_sort":"s","Note":"[1,\n2]","paid":true,"#.to_owned()
                + r#""sizes":{"a.b":"1.50","c":"n/a"},"tags":["7"],"views":-9223372036854775808}"#
        );
        assert_eq!(
            json(&["tags", "Note", "sizes"]).unwrap(),
            r#"{"_key":"k","_sort":"s","Note":[1, 2],"paid":true,"#.to_owned()
                + r#""sizes":{"a.b":1.50,"c":"n/a"},"tags":[7],"views":-9223372036854775808}"#
        );
    }

    #[test]
    fn nested_fields_are_dotted_columns() {
        let cells = record(&[], order()).unwrap().into_cells().unwrap();
        assert_eq!(cells[r"sizes.a\.b"], "1.50");
        assert_eq!((&*cells["tags"], &*cells["paid"]), (r#"["7"]"#, "true"));
    }

    #[test]
    fn a_document_is_refused_if_its_record_would_hide_something() {
        let error = |fields| record(&[], fields).and_then(PlainRecord::into_cells).err();
        let siblings = State::Value(vec![b"a".to_vec().into(), b"b".to_vec().into()]);
        let counter = field("n", Kind::Counter, State::Counter(1));
        for (fields, expected) in [
            (vec![register("_key", b"k")], None),
            (
                vec![register("_key", b"x")],
                Some(NoRecord::NameOfKey("_key")),
            ),
            (
                vec![register("n", b"\xff")],
                Some(NoRecord::NotText("n".into())),
            ),
            (
                vec![field("n", Kind::Value, siblings)],
                Some(NoRecord::Siblings("n".into())),
            ),
            (
                vec![counter, register("n", b"1")],
                Some(NoRecord::SeveralKinds("n".into())),
            ),
        ] {
            assert_eq!(error(fields), expected);
        }
    }
}
