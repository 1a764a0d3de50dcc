//! Encodes the values of a find as documents store them, and refuses finds that cannot match.

use std::ops::Bound;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_content::{Serializer, Value};

use super::encode::{Field, Leaf, field_at};
use super::hash_sets::SortHashSets;
use super::mismatch::{Mismatch, dotted};
use super::reading::read;
use crate::answers::MapState;
use wire::{Condition, FindRequest, IndexOrder};

/// The stored bytes of a value, and the order of such values if they have one.
type SearchValue = (Vec<u8>, Option<IndexOrder>);

pub(crate) fn search_value(value: &impl Serialize) -> Result<SearchValue, Mismatch> {
    let mut value = Serializer::new()
        .human_readable()
        .serialize(SortHashSets(value))
        .map_err(Mismatch::new)?;
    while let Value::Option(inner) = value {
        value =
            *inner.ok_or_else(|| Mismatch::new("`None` is not stored; store a value instead"))?;
    }
    let leaf = Leaf::new(value);
    let order = match leaf.unwrapped() {
        Value::String(_) | Value::Char(_) => Some(IndexOrder::Text),
        Value::Number(_) => Some(IndexOrder::Numbers),
        _ => None,
    };
    Ok((leaf.to_bytes()?, order))
}

/// Compares the field of a find with the default of `T`. A field that the default lacks passes.
pub(crate) fn check_search<T: Serialize + DeserializeOwned>(
    request: &FindRequest,
) -> Result<(), Mismatch> {
    let Ok(fields) = read::<T>(&MapState::default()).map(|(_, blank)| blank.fields) else {
        return Ok(());
    };
    let path = request.field.names();
    let wants_sequence = match &request.condition {
        Condition::Range(Bound::Included(value), _) => value.starts_with(b"["),
        _ => false,
    };
    for depth in 1..=path.len() {
        let problem = match (field_at(&fields, &path[..depth]), depth == path.len()) {
            (Some(Field::Register(leaf)), true)
                if matches!(leaf.unwrapped(), Value::Seq(_)) && !wants_sequence =>
            {
                "is stored as one value; use a `Set` to find its elements".to_owned()
            }
            (None, _)
            | (Some(Field::Map(..)), false)
            | (Some(Field::Register(_) | Field::Set(_)), true) => continue,
            (Some(_), false) => {
                "is not stored field by field; index a field outside of it".to_owned()
            }
            (Some(field), true) => format!("is a {}; index a register or a set", field.kind()),
        };
        return Err(Mismatch::new(format!(
            "field `{}` {problem}",
            dotted(&path[..depth])
        )));
    }
    Ok(())
}
