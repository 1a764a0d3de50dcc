//! The JSON forms of bytes, numbers and the contents of keys.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::problem::Problem;
use starling::{FieldState, Key, ListItem, MapState, State};
use starling_cli::text::{hex, parse_hex};

/// Any bytes: a string if they are UTF-8.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(untagged, expecting = "expected a string, or an object with `hex`")]
pub(crate) enum Bytes {
    Text(String),
    Binary(Hex),
}

/// Bytes that are no text.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Hex {
    #[schema(pattern = "^([0-9a-fA-F]{2})*$")]
    hex: String,
}

/// How the keys in a path and in parameters are written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Encoding {
    #[default]
    Text,
    Hex,
}

/// What a key or a field holds. It has the one property that suits its kind.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct Contents {
    /// Of a value: all siblings. Of a register or a strong key: one at most.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) values: Option<Vec<Bytes>>,
    /// Of a set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) elements: Option<Vec<Bytes>>,
    /// Of a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) items: Option<Vec<Item>>,
    /// Of a counter, a maximum, a minimum or a sketch. It is a string, because it has 64 bits.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) number: Option<String>,
    /// Of a flag.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) enabled: Option<bool>,
    /// Of a map.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, no_recursion)]
    pub(crate) fields: Option<Vec<Field>>,
}

/// An item of a list.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Item {
    /// Names the item in `insert` and `remove_items`.
    position: String,
    pub(crate) item: Bytes,
}

/// A field of a map.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Field {
    pub(crate) name: Bytes,
    pub(crate) kind: &'static str,
    pub(crate) contents: Contents,
}

/// A partition key, and a sort key that is often empty.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct KeyName {
    key: Bytes,
    sort: Bytes,
}

impl Bytes {
    pub(crate) fn of(bytes: impl AsRef<[u8]>) -> Self {
        match str::from_utf8(bytes.as_ref()) {
            Ok(text) => Self::Text(text.to_owned()),
            Err(_) => Self::Binary(Hex {
                hex: hex(bytes.as_ref()),
            }),
        }
    }

    pub(crate) fn decode(&self) -> Result<Vec<u8>, Problem> {
        match self {
            Self::Text(text) => Encoding::Text.decode(text),
            Self::Binary(Hex { hex }) => Encoding::Hex.decode(hex),
        }
    }
}

impl Encoding {
    pub(crate) fn decode(self, text: &str) -> Result<Vec<u8>, Problem> {
        match self {
            Self::Text => Ok(text.as_bytes().to_vec()),
            Self::Hex => parse_hex(text).ok_or_else(|| {
                Problem::bad_request(format_args!(
                    "{text:.40} is not two hexadecimal digits for each byte"
                ))
            }),
        }
    }

    pub(crate) fn key(self, partition: &str, sort: Option<&str>) -> Result<Key, Problem> {
        Ok(Key::new(
            self.decode(partition)?,
            self.decode(sort.unwrap_or_default())?,
        ))
    }
}

impl From<&Key> for KeyName {
    fn from(key: &Key) -> Self {
        Self {
            key: Bytes::of(&key.partition),
            sort: Bytes::of(&key.sort),
        }
    }
}

impl From<&ListItem> for Item {
    fn from(item: &ListItem) -> Self {
        Self {
            position: hex(item.position.as_bytes()),
            item: Bytes::of(&item.value),
        }
    }
}

impl Field {
    pub(crate) fn all_of(map: &MapState) -> Vec<Self> {
        let fields = map.iter();
        fields
            .map(|(name, kind, state)| Self {
                name: Bytes::of(name),
                kind: kind.name(),
                contents: state.into(),
            })
            .collect()
    }
}

impl From<&FieldState> for Contents {
    fn from(state: &FieldState) -> Self {
        let mut it = Self::default();
        match state {
            FieldState::Value(values) => it.values = Some(values.iter().map(Bytes::of).collect()),
            FieldState::Register(value) => it.values = Some(value.iter().map(Bytes::of).collect()),
            FieldState::Set(all) => it.elements = Some(all.iter().map(Bytes::of).collect()),
            FieldState::List(items) => it.items = Some(items.iter().map(Item::from).collect()),
            FieldState::Counter(number) => it.number = Some(number.to_string()),
            FieldState::Number(number) => it.number = number.map(|it| it.to_string()),
            FieldState::Estimate(number) => it.number = Some(number.to_string()),
            FieldState::Flag(is_on) => it.enabled = Some(*is_on),
            FieldState::Map(map) => it.fields = Some(Field::all_of(map)),
        }
        it
    }
}

impl From<State> for Contents {
    fn from(state: State) -> Self {
        Self::from(&FieldState::from(state))
    }
}

/// The regions in which a request needs its replicas: that of the gateway, or each one.
#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Scope {
    Local,
    Each,
}

impl From<Scope> for starling::Scope {
    fn from(scope: Scope) -> Self {
        match scope {
            Scope::Local => Self::Local,
            Scope::Each => Self::Each,
        }
    }
}
