//! Formats the contents of keys and fields, as text and as JSON.

use std::io;
use std::time::Duration;

use serde_json::{Value, json};

use crate::output::Output;
use crate::terminal::Content;
use crate::text::bytes_json;
use starling::{FieldState, Kind, ListItem, MapState};
use views::bytes::hex;
use views::text::{escape, format_ttl, name_text};

/// A field of a map in the printed tree.
struct TreeField {
    /// How many maps enclose it, apart from the outermost.
    depth: usize,
    name: String,
    kind: Kind,
    /// Its content. Empty for a map, whose fields follow.
    lines: Vec<Vec<u8>>,
}

/// Notes the time that a key has left, if it expires.
pub(super) fn note_ttl(ttl: Option<Duration>, output: Output) {
    if let Some(ttl) = ttl {
        output.note(format_args!("expires in {}", format_ttl(ttl)));
    }
}

/// Prints a state. On a terminal, only a single value may take several lines.
pub(super) fn print_state(state: &FieldState, output: Output) -> io::Result<()> {
    let lines = lines(state);
    let content = match state {
        FieldState::Value(_) | FieldState::Register(_) if lines.len() == 1 => Content::Lines,
        _ => Content::Entry,
    };
    lines
        .iter()
        .try_for_each(|line| output.bytes(line, content))
}

/// Formats a state: one line for each value, element or item, and a map as a tree.
pub(super) fn lines(state: &FieldState) -> Vec<Vec<u8>> {
    match state {
        FieldState::Value(values) | FieldState::Set(values) => {
            values.iter().map(|value| value.to_vec()).collect()
        }
        FieldState::Counter(value) => vec![value.to_string().into_bytes()],
        FieldState::Register(value) => value.iter().map(|value| value.to_vec()).collect(),
        FieldState::Number(number) => number.iter().map(|n| n.to_string().into_bytes()).collect(),
        FieldState::Flag(true) => vec![b"on".to_vec()],
        FieldState::Flag(false) => vec![b"off".to_vec()],
        FieldState::Estimate(count) => vec![count.to_string().into_bytes()],
        FieldState::List(items) => items.iter().map(|item| item.value.to_vec()).collect(),
        FieldState::Map(map) => tree(map).into_iter().map(String::into_bytes).collect(),
    }
}

/// Formats a map as a tree with columns for names, kinds and contents. Nested fields are indented.
fn tree(map: &MapState) -> Vec<String> {
    let mut fields = Vec::new();
    collect(map, 0, &mut fields);
    let width = |of: fn(&TreeField) -> usize| fields.iter().map(of).max().unwrap_or(0);
    let names = width(|field| INDENT * field.depth + field.name.chars().count());
    let kinds = width(|field| field.kind.name().len());
    let mut text = Vec::new();
    for field in fields {
        let head = format!("{:1$}{2}", "", INDENT * field.depth, field.name);
        let mut head = format!("{head:names$}  {:kinds$}", field.kind.name());
        let rest = " ".repeat(names + 2 + kinds);
        if field.lines.is_empty() {
            text.push(head.trim_end().to_owned());
        }
        for line in field.lines {
            text.push(format!("{head}  {}", escape(&line)));
            head.clone_from(&rest);
        }
    }
    text
}

/// Collects the fields in print order. The wire format limits how deep maps can nest.
fn collect(map: &MapState, depth: usize, fields: &mut Vec<TreeField>) {
    for (name, kind, state) in map.iter() {
        let nested = match state {
            FieldState::Map(nested) => Some(nested),
            _ => None,
        };
        fields.push(TreeField {
            depth,
            name: name_text(name),
            kind,
            lines: nested.map_or_else(|| lines(state), |_| Vec::new()),
        });
        if let Some(nested) = nested {
            collect(nested, depth + 1, fields);
        }
    }
}

/// Converts a state to JSON. Bytes that are not text become `{"hex": ..}`.
pub(super) fn state_json(state: &FieldState) -> Value {
    match state {
        FieldState::Value(values) | FieldState::Set(values) => {
            values.iter().map(|value| bytes_json(value)).collect()
        }
        FieldState::Counter(value) => json!(value),
        FieldState::Register(value) => json!(value.as_ref().map(|value| bytes_json(value))),
        FieldState::Number(number) => json!(number),
        FieldState::Flag(on) => json!(on),
        FieldState::Estimate(count) => json!(count),
        FieldState::List(items) => items.iter().map(item_json).collect(),
        FieldState::Map(map) => map
            .iter()
            .map(|(name, kind, state)| {
                json!({
                    "name": bytes_json(name),
                    "kind": kind.name(),
                    "state": state_json(state),
                })
            })
            .collect(),
    }
}

/// Converts an item to JSON. Its position can be passed back to a command.
pub(super) fn item_json(item: &ListItem) -> Value {
    json!({ "position": hex(item.position.as_bytes()), "item": bytes_json(&item.value) })
}

/// Spaces by which each level of a map is indented.
const INDENT: usize = 2;

#[cfg(test)]
mod tests {
    use serde_bytes::ByteBuf;
    use serde_json::json;

    use super::{FieldState, Kind, lines, state_json};
    use starling::State;
    use starling::wire::Field;

    fn field(name: &str, kind: Kind, state: State) -> Field {
        Field {
            name: ByteBuf::from(name.as_bytes()),
            kind,
            state,
            is_default: false,
        }
    }

    fn bytes(texts: &[&str]) -> Vec<ByteBuf> {
        texts
            .iter()
            .map(|text| ByteBuf::from(text.as_bytes()))
            .collect()
    }

    fn profile() -> FieldState {
        let city = State::Register(Some(ByteBuf::from(b"London")));
        let address = State::Map(vec![field("city", Kind::Register, city)]);
        FieldState::from(State::Map(vec![
            field("address", Kind::Map, address),
            field("e.mails", Kind::Set, State::Set(bytes(&["a@b", "c\nd"]))),
            field("logins", Kind::Counter, State::Counter(2)),
            field("tasks", Kind::List, State::List(Vec::new())),
            field("vip", Kind::DisableFlag, State::Flag(true)),
        ]))
    }

    #[test]
    fn a_map_is_a_tree_in_columns() {
        let lines = lines(&profile());
        let lines: Vec<&str> = lines
            .iter()
            .map(|line| str::from_utf8(line).unwrap())
            .collect();
        assert_eq!(
            lines,
            [
                "address   map",
                "  city    register      London",
                r"e\.mails  set           a@b",
                r"                        c\nd",
                "logins    counter       2",
                "tasks     list",
                "vip       disable-flag  on",
            ]
        );
    }

    #[test]
    fn json_has_the_name_and_kind_of_every_field() {
        let all = state_json(&profile());
        assert_eq!(all[0]["state"][0]["state"], "London");
        assert_eq!(
            all[1],
            json!({"name": "e.mails", "kind": "set", "state": ["a@b", "c\nd"]})
        );
        assert_eq!(
            (&all[2]["state"], &all[4]["state"]),
            (&json!(2), &json!(true))
        );
    }

    #[test]
    fn a_missing_value_has_no_line() {
        for state in [
            State::Value(vec![]),
            State::Register(None),
            State::Number(None),
        ] {
            assert!(lines(&FieldState::from(state)).is_empty());
        }
        assert_eq!(lines(&FieldState::from(State::Flag(false))), [b"off"]);
    }
}
