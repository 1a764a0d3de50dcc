//! Sorts serde values, so that equal values have equal encodings whatever the order of a `HashMap`.

use serde_content::{Data, Value};

/// What to sort. Each level includes the levels before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sort {
    Maps,
    StructFields,
    /// Only for comparisons: serde presents a `HashSet` and a `Vec` alike.
    Sequences,
}

/// Sorts a value at every depth.
pub(crate) fn sort(value: &mut Value<'_>, level: Sort) {
    match value {
        Value::Map(entries) => {
            for (key, value) in entries.iter_mut() {
                sort(key, level);
                sort(value, level);
            }
            entries.sort_by_cached_key(|(key, _)| rank(key));
        }
        Value::Seq(items) => {
            items.iter_mut().for_each(|item| sort(item, level));
            if level == Sort::Sequences {
                items.sort_by_cached_key(rank);
            }
        }
        Value::Tuple(items) => items.iter_mut().for_each(|item| sort(item, level)),
        Value::Option(Some(inner)) => sort(inner, level),
        Value::Struct(inner) => sort_data(&mut inner.data, level),
        Value::Enum(inner) => sort_data(&mut inner.data, level),
        _ => {}
    }
}

fn sort_data(data: &mut Data<'_>, level: Sort) {
    match data {
        Data::Unit => {}
        Data::NewType { value } => sort(value, level),
        Data::Tuple { values } => values.iter_mut().for_each(|value| sort(value, level)),
        Data::Struct { fields } => {
            fields.iter_mut().for_each(|(_, value)| sort(value, level));
            if level >= Sort::StructFields {
                fields.sort_by(|(left, _), (right, _)| left.cmp(right));
            }
        }
    }
}

/// Strings and unsigned numbers keep the order that a `BTreeMap` gives them.
pub(crate) fn rank(value: &Value<'_>) -> Vec<u8> {
    match value {
        Value::String(text) => text.as_bytes().to_vec(),
        // The rank only orders. A value that cannot be encoded fails when it is written.
        other => rmp_serde::to_vec(other).unwrap_or_default(),
    }
}
