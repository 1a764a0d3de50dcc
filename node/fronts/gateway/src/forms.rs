//! The JSON forms of bytes, numbers and the contents of keys.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::problem::Problem;
use starling::{FieldState, Key, ListItem, MapState, State};
use views::bytes::{JsonBytes, hex, parse_hex};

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
    pub(crate) values: Option<Vec<JsonBytes>>,
    /// Of a set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) elements: Option<Vec<JsonBytes>>,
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
    pub(crate) item: JsonBytes,
}

/// A field of a map.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Field {
    pub(crate) name: JsonBytes,
    pub(crate) kind: &'static str,
    pub(crate) contents: Contents,
}

/// A partition key, and a sort key that is often empty.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct KeyName {
    key: JsonBytes,
    sort: JsonBytes,
}

/// Returns the bytes that a client has sent.
pub(crate) fn decode(bytes: &JsonBytes) -> Result<Vec<u8>, Problem> {
    bytes.decode().map_err(not_hexadecimal)
}

pub(crate) fn parse_duration(text: &str) -> Result<Duration, Problem> {
    starling::parse_duration(text).map_err(Problem::bad_request)
}

fn not_hexadecimal(text: &str) -> Problem {
    Problem::bad_request(format_args!(
        "{text:.40} is not two hexadecimal digits for each byte"
    ))
}

impl Encoding {
    pub(crate) fn decode(self, text: &str) -> Result<Vec<u8>, Problem> {
        match self {
            Self::Text => Ok(text.as_bytes().to_vec()),
            Self::Hex => parse_hex(text).ok_or_else(|| not_hexadecimal(text)),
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
            key: JsonBytes::of(&key.partition),
            sort: JsonBytes::of(&key.sort),
        }
    }
}

impl From<&ListItem> for Item {
    fn from(item: &ListItem) -> Self {
        Self {
            position: hex(item.position.as_bytes()),
            item: JsonBytes::of(&item.value),
        }
    }
}

impl Field {
    pub(crate) fn all_of(map: &MapState) -> Vec<Self> {
        let fields = map.iter();
        fields
            .map(|(name, kind, state)| Self {
                name: JsonBytes::of(name),
                kind: kind.name(),
                contents: state.into(),
            })
            .collect()
    }
}

impl From<&FieldState> for Contents {
    fn from(state: &FieldState) -> Self {
        let mut contents = Self::default();
        match state {
            FieldState::Value(values) => {
                contents.values = Some(values.iter().map(JsonBytes::of).collect());
            }
            FieldState::Register(value) => {
                contents.values = Some(value.iter().map(JsonBytes::of).collect());
            }
            FieldState::Set(all) => {
                contents.elements = Some(all.iter().map(JsonBytes::of).collect());
            }
            FieldState::List(items) => {
                contents.items = Some(items.iter().map(Item::from).collect());
            }
            FieldState::Counter(number) => contents.number = Some(number.to_string()),
            FieldState::Number(number) => contents.number = number.map(|number| number.to_string()),
            FieldState::Estimate(number) => contents.number = Some(number.to_string()),
            FieldState::Flag(is_on) => contents.enabled = Some(*is_on),
            FieldState::Map(map) => contents.fields = Some(Field::all_of(map)),
        }
        contents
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
