//! A line of an export: a key, and a write that recreates it or a part of it.
//!
//! ```text
//!   {"key":"ada","kind":"register","value":"London","expires":"2026-12-24T18:00:00.000Z"}
//!   {"key":"ip-7","kind":"counter","value":3,"key_expires":"2026-12-24T18:00:00.000Z"}
//!   {"key":"post-42","kind":"set","elements":["kv","rust"]}
//!   {"key":"c7","sort":"2026-11-21","kind":"value","value":{"hex":"ff00"}}
//!   {"key":"ada","kind":"map","fields":[{"name":["city"],"kind":"register","value":"London"}]}
//! ```
//!
//! Each line is one write. So contents that expire at different times are on different lines, and
//! so are siblings. The lines of a key follow each other, in the order in which they must be
//! imported.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use starling::wire::{Edit, Mutation};
use starling::{Key, Kind};
use views::bytes::JsonBytes;

/// A key, and edits of it that belong to one write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ExportRecord {
    pub(crate) key: Key,
    /// The kind of the key.
    pub(crate) kind: Kind,
    pub(crate) edits: Vec<Edit>,
    /// When the contents expire, in milliseconds since the Unix epoch; `None` if never.
    pub(crate) expires_ms: Option<u64>,
    /// When the whole key expires, if it does.
    pub(crate) key_expires_ms: Option<u64>,
    /// Whether this is a sibling of the value in the previous record.
    pub(crate) is_sibling: bool,
}

/// A record as it is written in JSON.
#[derive(Debug, Serialize, Deserialize)]
struct JsonRecord {
    key: JsonBytes,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sort: Option<JsonBytes>,
    kind: String,
    #[serde(flatten)]
    contents: JsonContents,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    fields: Vec<JsonField>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_expires: Option<String>,
    #[serde(default, skip_serializing_if = "is_false")]
    beside: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct JsonField {
    /// The names that lead to the field, outermost first.
    name: Vec<JsonBytes>,
    kind: String,
    #[serde(flatten)]
    contents: JsonContents,
}

/// The contents of a key or field. Its kind decides which one of these is present.
#[derive(Debug, Default, Serialize, Deserialize)]
struct JsonContents {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<JsonScalar>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    elements: Option<Vec<JsonBytes>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    items: Option<Vec<JsonBytes>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    registers: Option<Vec<JsonBytes>>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum JsonScalar {
    Switch(bool),
    Number(i64),
    Bytes(JsonBytes),
}

impl ExportRecord {
    /// Returns when its contents expire, by themselves or with their key.
    pub(crate) fn gone_at_ms(&self) -> Option<u64> {
        self.expires_ms.into_iter().chain(self.key_expires_ms).min()
    }

    /// Returns whether it needs a bucket whose keys expire as a whole.
    pub(crate) fn expires_as_whole(&self) -> bool {
        let mut kinds = self.edits.iter().map(|edit| edit.kind);
        self.key_expires_ms.is_some()
            || (self.expires_ms.is_some() && kinds.any(|kind| !kind.takes_ttl()))
    }

    /// Returns whether its kind has parts that can expire one by one.
    pub(crate) fn has_elements(&self) -> bool {
        matches!(
            self.kind,
            Kind::Set | Kind::GrowSet | Kind::List | Kind::Map
        )
    }

    /// Formats the record as a line of JSON.
    pub(crate) fn to_json(&self) -> serde_json::Result<String> {
        let is_map = self.kind == Kind::Map;
        let sort = Some(&self.key.sort).filter(|sort| !sort.is_empty());
        let mut fields = Vec::new();
        if is_map {
            // The registers of a sketch are several edits of one field.
            for edits in self
                .edits
                .chunk_by(|a, b| a.kind == b.kind && a.path == b.path)
            {
                fields.extend(edits.first().map(|first| JsonField {
                    name: first.path.iter().map(JsonBytes::of).collect(),
                    kind: first.kind.name().to_owned(),
                    contents: JsonContents::new(edits),
                }));
            }
        }
        serde_json::to_string(&JsonRecord {
            key: JsonBytes::of(&self.key.partition),
            sort: sort.map(JsonBytes::of),
            kind: self.kind.name().to_owned(),
            contents: if is_map {
                JsonContents::default()
            } else {
                JsonContents::new(&self.edits)
            },
            fields,
            expires: self.expires_ms.map(format_time),
            key_expires: self.key_expires_ms.map(format_time),
            beside: self.is_sibling,
        })
    }

    /// Parses a line of JSON.
    pub(crate) fn from_json(text: &str) -> Result<Self, String> {
        let line: JsonRecord =
            serde_json::from_str(text).map_err(|error| format!("{INVALID_LINE}: {error}"))?;
        let kind = line
            .kind
            .parse::<Kind>()
            .map_err(|error| format!("{error}"))?;
        let edits = if kind == Kind::Map {
            let fields = line.fields.into_iter().map(JsonField::into_edits);
            fields.collect::<Result<Vec<_>, _>>()?.concat()
        } else {
            line.contents.into_edits(&[], kind)?
        };
        if edits.is_empty() {
            return Err(format!("{INVALID_LINE}: the {kind} is empty"));
        }
        let sort = line
            .sort
            .as_ref()
            .map(decode)
            .transpose()?
            .unwrap_or_default();
        Ok(Self {
            key: Key::new(decode(&line.key)?, sort),
            kind,
            edits,
            expires_ms: line.expires.as_deref().map(parse_time).transpose()?,
            key_expires_ms: line.key_expires.as_deref().map(parse_time).transpose()?,
            is_sibling: line.beside,
        })
    }
}

impl JsonField {
    fn into_edits(self) -> Result<Vec<Edit>, String> {
        let kind = self
            .kind
            .parse::<Kind>()
            .map_err(|error| format!("{error}"))?;
        let path = self.name.iter().map(decode);
        self.contents
            .into_edits(&path.collect::<Result<Vec<_>, _>>()?, kind)
    }
}

impl JsonContents {
    /// Collects the edits of one key or field.
    fn new(edits: &[Edit]) -> Self {
        let mut contents = Self::default();
        for edit in edits {
            let all = |all: &[ByteBuf]| all.iter().map(JsonBytes::of).collect::<Vec<_>>();
            match &edit.mutation {
                Mutation::Put(registers) if edit.kind == Kind::Sketch => {
                    let all = contents.registers.get_or_insert_default();
                    all.push(JsonBytes::binary(registers));
                }
                Mutation::Put(value) | Mutation::PutDefault(value) => {
                    contents.value = Some(JsonScalar::Bytes(JsonBytes::of(value)));
                }
                Mutation::Increment(number) | Mutation::Offer(number) => {
                    contents.value = Some(JsonScalar::Number(*number));
                }
                Mutation::Switch(is_on) => contents.value = Some(JsonScalar::Switch(*is_on)),
                Mutation::Add(elements) => contents.elements = Some(all(elements)),
                Mutation::Insert { items, .. } => contents.items = Some(all(items)),
                // An export contains no removals, and the key's expiry belongs to its record.
                Mutation::Delete | Mutation::Remove(_) | Mutation::Expire(_) => {}
            }
        }
        contents
    }

    fn into_edits(self, path: &[ByteBuf], kind: Kind) -> Result<Vec<Edit>, String> {
        let all = |all: Vec<JsonBytes>| {
            let all = all.iter().map(decode);
            all.collect::<Result<Vec<_>, _>>()
        };
        let mutations = match (kind, self) {
            (
                Kind::Sketch,
                Self {
                    registers: Some(registers),
                    ..
                },
            ) => all(registers)?.into_iter().map(Mutation::Put).collect(),
            (
                Kind::List,
                Self {
                    items: Some(items), ..
                },
            ) => vec![Mutation::insert(all(items)?)],
            (
                Kind::Set | Kind::GrowSet | Kind::RemoveSet,
                Self {
                    elements: Some(elements),
                    ..
                },
            ) => {
                vec![Mutation::Add(all(elements)?)]
            }
            (
                kind,
                Self {
                    value: Some(value), ..
                },
            ) => vec![value.into_mutation(kind)?],
            (kind, _) => {
                return Err(format!(
                    "{INVALID_LINE}: the contents of the {kind} are missing"
                ));
            }
        };
        let edit = |mutation| Edit {
            path: path.to_vec(),
            kind,
            mutation,
        };
        Ok(mutations.into_iter().map(edit).collect())
    }
}

impl JsonScalar {
    fn into_mutation(self, kind: Kind) -> Result<Mutation, String> {
        match (kind, self) {
            (Kind::Value | Kind::Register, Self::Bytes(value)) => {
                Ok(Mutation::Put(decode(&value)?))
            }
            (Kind::Counter | Kind::BoundedCounter, Self::Number(n)) => Ok(Mutation::Increment(n)),
            (Kind::Max | Kind::Min, Self::Number(number)) => Ok(Mutation::Offer(number)),
            (Kind::Flag | Kind::DisableFlag, Self::Switch(is_on)) => Ok(Mutation::Switch(is_on)),
            (kind, value) => Err(format!("{INVALID_LINE}: a {kind} cannot contain {value:?}")),
        }
    }
}

/// Returns the edit that stands for a bounded counter at 0.
pub(crate) fn sold_out() -> Edit {
    Edit::of_key(Kind::BoundedCounter, Mutation::Increment(0))
}

fn decode(bytes: &JsonBytes) -> Result<ByteBuf, String> {
    let not_hex = |text| format!("{INVALID_LINE}: {text:?} is not hexadecimal");
    bytes.decode().map(ByteBuf::from).map_err(not_hex)
}

/// Formats a time, given in milliseconds since the Unix epoch: `2026-12-24T18:00:00.000Z`.
pub(super) fn format_time(ms: u64) -> String {
    let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms));
    humantime::format_rfc3339_millis(time.unwrap_or(SystemTime::UNIX_EPOCH)).to_string()
}

/// Parses a time, and returns it in milliseconds since the Unix epoch.
pub(crate) fn parse_time(text: &str) -> Result<u64, String> {
    let wrong = || format!("{text:?} is not a time of the form 2026-12-24T18:00:00Z");
    let time = humantime::parse_rfc3339_weak(text).map_err(|_wrong| wrong())?;
    let since = time
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_err(|_early| wrong())?;
    u64::try_from(since.as_millis()).map_err(|_late| wrong())
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde hands over a reference"
)]
fn is_false(value: &bool) -> bool {
    !value
}

const INVALID_LINE: &str = "this is not a line of an export";
