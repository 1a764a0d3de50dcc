//! Notes which fields of a JSON file hold strings, and which hold other values. A document does not
//! store that, so an export must be told.
//!
//! With these types, exported records equal those of the file, except for nulls, empty objects and
//! empty sets, which are not stored, the order of records, members and elements, and the spelling
//! of counters.

use std::collections::BTreeMap;

use views::column::column_of;

/// Which types the values of a field have had.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::import) struct Types {
    /// A string, which is stored without its quotes.
    pub(super) has_text: bool,
    /// A value that is stored as JSON.
    pub(super) has_json: bool,
}

/// The types of all fields so far.
#[derive(Debug, Default)]
pub(in crate::import) struct FieldTypes {
    root: Node,
    /// The number of nodes below the root.
    nodes: usize,
}

#[derive(Debug, Default)]
struct Node {
    /// The types of the field itself, and of the members for which there was no room.
    own: Types,
    /// Those, and the types of all members.
    all: Types,
    members: BTreeMap<String, Self>,
}

/// How the types of a file come back.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::import) struct TypeSummary {
    /// The fields to pass to `--json-field`.
    pub(in crate::import) json_fields: Vec<String>,
    /// The fields with strings and other values, which all come back as strings.
    pub(in crate::import) mixed_fields: Vec<String>,
}

impl Types {
    pub(super) fn join(&mut self, other: Self) {
        self.has_text |= other.has_text;
        self.has_json |= other.has_json;
    }
}

impl FieldTypes {
    pub(super) fn add(&mut self, path: &[String], types: Types) {
        let mut node = &mut self.root;
        for (depth, name) in path.iter().enumerate() {
            if !node.members.contains_key(name) {
                // An object whose names are data must not use up the room of all other fields.
                if self.nodes >= MAX_NODES || (depth > 0 && node.members.len() >= MAX_MEMBERS) {
                    break;
                }
                self.nodes += 1;
            }
            node = node.members.entry(name.clone()).or_default();
            node.all.join(types);
        }
        node.own.join(types);
    }

    pub(in crate::import) fn summary(&self) -> TypeSummary {
        let mut summary = TypeSummary::default();
        for (name, node) in &self.root.members {
            node.summarise(&[name.as_str()], &mut summary);
        }
        if self.root.own.has_json {
            let others = format!("(those after the first {MAX_NODES})");
            summary.mixed_fields.push(others);
        }
        summary
    }
}

impl Node {
    fn summarise(&self, path: &[&str], summary: &mut TypeSummary) {
        // The option for a map covers all of its members.
        if self.all.has_json && !self.all.has_text {
            return summary.json_fields.push(column_of(path));
        }
        if self.own.has_json {
            summary.mixed_fields.push(column_of(path));
        }
        for (name, node) in &self.members {
            node.summarise(&[path, &[name.as_str()]].concat(), summary);
        }
    }
}

/// The most fields whose types are kept apart: in a file, and in one nested object.
const MAX_NODES: usize = 50_000;
const MAX_MEMBERS: usize = 2_000;

#[cfg(test)]
mod tests {
    use super::super::{DocumentSpec, Record, Shape};
    use super::{FieldTypes, MAX_MEMBERS};

    fn types_of(records: impl IntoIterator<Item = impl AsRef<str>>) -> FieldTypes {
        let mut types = FieldTypes::default();
        for record in records {
            let record = Record::from_json(record.as_ref()).unwrap();
            DocumentSpec::default().note_types(&record, &Shape::Untyped, &mut types);
        }
        types
    }

    #[test]
    fn only_fields_without_strings_are_named_as_json() {
        let summary = types_of([
            r#"{"id":"a","n":1,"v1.0":[1],"size":{"w":1},"at":{"zip":"1","floor":2},"x":1,"y":1}"#,
            r#"{"id":"b","n":true,"size":{"h":2},"x":"1","y":{"z":"1"}}"#,
        ])
        .summary();
        assert_eq!(summary.json_fields, ["at.floor", "n", "size", r"v1\.0"]);
        assert_eq!(summary.mixed_fields, ["x", "y"]);
    }

    #[test]
    fn an_object_with_ten_times_the_limit_of_names_is_one_field() {
        let types = types_of((0..10 * MAX_MEMBERS).map(|n| format!(r#"{{"stock":{{"{n}":1}}}}"#)));
        assert_eq!(types.nodes, MAX_MEMBERS + 1);
        assert_eq!(types.summary().json_fields, ["stock"]);
    }
}
