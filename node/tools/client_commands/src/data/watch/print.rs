//! Prints the events of a watch, as text and as JSON.

use std::io;
use std::time::SystemTime;

use serde::Serialize;
use serde_json::{Value, json};

use crate::data::render::{lines, state_json};
use crate::output::Output;
use crate::record_options::plain_record;
use crate::terminal::Content;
use crate::text::bytes_json;
use starling::{Event, FieldState, Key, KeyPart, Kind, MapState, State};
use views::bytes::hex;
use views::record::{PlainRecord, RecordForm};
use views::text::{escape, path_text};

/// What all events have in common.
struct Line<'a> {
    name: &'static str,
    key: Option<&'a Key>,
    part: Option<&'a KeyPart>,
    state: Option<&'a State>,
}

/// An event as JSON. The record is no `Value`, which would round its numbers.
#[derive(Serialize)]
struct JsonLine {
    #[serde(flatten)]
    event: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    record: Option<PlainRecord>,
}

/// Prints an event, with a record if there is a form. Returns whether its contents were readable.
pub(super) fn event(
    partition: u32,
    event: &Event,
    form: Option<&RecordForm>,
    output: Output,
) -> io::Result<bool> {
    let mut record = None;
    let (name, key, part, state) = match event {
        Event::Changed { key, value, .. } if let Some(form) = form => {
            let document = MapState::try_from(value.clone()).map_err(anyhow::Error::new);
            let converted = document.and_then(|document| plain_record(form, key, &document));
            record = (converted.inspect_err(|error| output.note(format_args!("{error:#}")))).ok();
            let name = record.as_ref().map_or(UNREADABLE, |_| "changed");
            (name, Some(key), None, None)
        }
        Event::Changed { key, value, .. } => ("changed", Some(key), None, Some(value)),
        Event::Removed { key } => ("removed", Some(key), None, None),
        Event::PartChanged { key, part, value } => {
            ("part_changed", Some(key), Some(part), Some(value))
        }
        Event::PartRemoved { key, part } => ("part_removed", Some(key), Some(part), None),
        Event::Cleared { key } => ("cleared", Some(key), None, None),
        Event::Unreadable { key, error } => {
            output.note(format_args!("{key}: {error}"));
            (UNREADABLE, Some(key), None, None)
        }
        _ => ("reset", None, None, None),
    };
    let line = Line {
        name,
        key,
        part,
        state,
    };
    if !output.is_json() && form.is_none() {
        output.bytes(line.text(partition).as_bytes(), Content::Entry)?;
        return Ok(name != UNREADABLE);
    }
    let mut all = line.json(partition);
    if let Event::Changed {
        context, expires, ..
    } = event
    {
        let expires = expires.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
        all["context"] = json!(context.as_ref().map(starling::Context::to_token));
        all["expires_ms"] = json!(expires.map(|since_epoch| since_epoch.as_millis()));
    }
    output.json(&JsonLine { event: all, record })?;
    Ok(name != UNREADABLE)
}

/// Returns the key that an event has changed.
pub(super) fn key_of(event: &Event) -> Option<&Key> {
    match event {
        Event::Changed { key, .. }
        | Event::Removed { key }
        | Event::PartChanged { key, .. }
        | Event::PartRemoved { key, .. }
        | Event::Cleared { key } => Some(key),
        _ => None,
    }
}

pub(super) fn caught_up(output: Output) -> io::Result<()> {
    if output.is_json() {
        return output.json(&json!({ "v": 1, "event": "caught_up" }));
    }
    output.note("caught up");
    Ok(())
}

impl Line<'_> {
    /// Returns one line with tabs between the event, the key, the part and the contents.
    fn text(&self, partition: u32) -> String {
        let Some(key) = self.key else {
            return format!("{}\tpartition {partition}", self.name);
        };
        let mut columns = vec![self.name.to_owned(), escape(&key.partition)];
        if !key.sort.is_empty() {
            columns[1] += &format!("/{}", escape(&key.sort));
        }
        if let Some(part) = self.part {
            columns.extend(field_of(part));
            let element = part.element.as_ref().filter(|_| self.state.is_none());
            columns.extend(element.map(|element| {
                if part.kind == Kind::List {
                    hex(element)
                } else {
                    escape(element)
                }
            }));
        }
        let contents = self.state.map(|state| {
            let shown = FieldState::from(state.clone());
            match state {
                // The tree of a map does not fit into one line.
                State::Map(_) => vec![state_json(&shown).to_string().into()],
                _ => lines(&shown),
            }
        });
        columns.extend(contents.iter().flatten().map(|line| escape(line)));
        columns.join("\t")
    }

    fn json(&self, partition: u32) -> Value {
        let mut all = json!({ "v": 1, "event": self.name, "partition": partition });
        if let Some(key) = self.key {
            all["key"] = bytes_json(&key.partition);
            all["sort"] = bytes_json(&key.sort);
        }
        if let Some(part) = self.part {
            all["field"] = json!(field_of(part));
            all["kind"] = json!(part.kind.name());
            match &part.element {
                Some(position) if part.kind == Kind::List => all["position"] = json!(hex(position)),
                Some(element) => all["element"] = bytes_json(element),
                None => {}
            }
        }
        if let Some(state) = self.state {
            all["state"] = state_json(&FieldState::from(state.clone()));
        }
        all
    }
}

fn field_of(part: &KeyPart) -> Option<String> {
    (!part.path.is_empty()).then(|| path_text(&part.path))
}

const UNREADABLE: &str = "unreadable";
