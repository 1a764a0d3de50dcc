//! Derives the [`Shape`] of a document's type from [probes](super::probe).
//!
//! A field that the probes cannot see through is left out: one that does not work in a document,
//! and the repetition in a recursive type.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::panic::catch_unwind;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_content::{Data, Value};

use super::Path;
use super::aliases::Names;
use super::content::content;
use super::encode::Leaf;
use super::probe::{Asked, ENTRIES, MAX_PROBES, NAMES, Probe};
use super::reading::decode;
use crate::answers::MapState;
use wire::{Kind, MAX_DEPTH, Shape, ValueType, Variant};

struct Walk<T> {
    probes_left: usize,
    /// The names on the way to the present field, with a made-up name for each entry of a map.
    path: Path,
    document: PhantomData<T>,
}

pub(crate) fn shape_of<T: Serialize + DeserializeOwned>() -> Shape {
    let mut walk = Walk::<T> {
        probes_left: MAX_PROBES,
        path: Path::new(),
        document: PhantomData,
    };
    let shape = walk.shape_at(&[]).filter(|it| it.kind() == Some(Kind::Map));
    shape.unwrap_or_else(|| Shape::Struct(BTreeMap::new()))
}

impl<T: Serialize + DeserializeOwned> Walk<T> {
    fn probe(&mut self, route: &[usize]) -> Option<Probe> {
        self.probes_left = self.probes_left.checked_sub(1)?;
        // A deserialiser of the program may unwrap the error that ends a probe.
        catch_unwind(|| Probe::run::<T>(route)).ok()
    }

    fn shape_at(&mut self, route: &[usize]) -> Option<Shape> {
        let probe = self.probe(route)?;
        let first_branch = [route, &[0]].concat();
        Some(match (probe.kind, probe.asked) {
            (Some(Kind::Set), _) => Shape::Set(self.type_at(&first_branch)?),
            (Some(Kind::List), _) => Shape::List(self.type_at(&first_branch)?),
            (Some(kind), _) => Shape::Scalar(kind),
            (None, Some(Asked::Struct(_) | Asked::Map)) if self.path.len() == MAX_DEPTH => {
                return None;
            }
            (None, Some(Asked::Struct(names))) => Shape::Struct(self.fields(route, names)),
            (None, Some(Asked::Map)) => {
                let names = self.type_at(&[route, &[NAMES]].concat())?;
                let entries = self.below(made_up_name(&names), &[route, &[ENTRIES]].concat())?;
                Shape::Map(names, Box::new(entries))
            }
            (None, _) => Shape::Register(self.type_at(route)?),
        })
    }

    fn below(&mut self, name: &str, route: &[usize]) -> Option<Shape> {
        self.path.push(name.as_bytes().to_vec().into());
        let shape = self.shape_at(route);
        self.path.pop();
        shape
    }

    fn type_at(&mut self, route: &[usize]) -> Option<ValueType> {
        match self.probe(route)?.asked? {
            Asked::Value(value) => Some(value),
            Asked::Enum(names) => {
                let variants = names.iter().enumerate().map(|(branch, &name)| {
                    let probe = self.probe(&[route, &[branch]].concat())?;
                    Some(match probe.is_unit_variant {
                        true => Variant::Unit(name.to_owned()),
                        false => Variant::WithData(name.to_owned()),
                    })
                });
                variants.collect::<Option<_>>().map(ValueType::Enum)
            }
            // Only a struct with `flatten` gets here, which asks for a map but for no entry.
            Asked::Struct(_) | Asked::Map => None,
        }
    }

    fn fields(&mut self, route: &[usize], names: Names) -> BTreeMap<String, Shape> {
        let route_to = |branch| [route, &[branch]].concat();
        let id_of = |branch| self.probe(&route_to(branch))?.name_id;
        let ids = Vec::from_iter((0..names.len()).map(id_of));
        let has_aliases = BTreeSet::from_iter(&ids).len() < ids.len();
        // serde does not say which name of a field is the main one, but writes only that name.
        let written = has_aliases.then(|| catch_unwind(|| written_names::<T>(&self.path)));
        let written = written.and_then(|it| it.ok()?).unwrap_or_default();
        let mut fields = BTreeMap::new();
        for (branch, &name) in names.iter().enumerate().filter(|(_, name)| **name != "*") {
            let of_field = names.iter().zip(&ids).filter(|(_, id)| **id == ids[branch]);
            let main = of_field.filter(|(name, _)| written.contains(name.as_bytes()));
            let shape = match Vec::from_iter(main)[..] {
                [(&main, Some(_))] if main != name => Some(Shape::Alias(main.to_owned())),
                _ => self.below(name, &route_to(branch)),
            };
            fields.extend(shape.map(|shape| (name.to_owned(), shape)));
        }
        fields
    }
}

/// Returns the names that the struct at a path is serialised with, including the skipped ones.
fn written_names<T: Serialize + DeserializeOwned>(path: &Path) -> Option<BTreeSet<Vec<u8>>> {
    let blank = decode::<T>(&MapState::with_empty_map(path)).ok()?;
    let mut value = content(&blank, Some(&RefCell::default())).ok()?;
    for name in path {
        value = members(value).remove(&name[..])?;
    }
    Some(members(value).into_keys().collect())
}

fn members(value: Value<'static>) -> BTreeMap<Vec<u8>, Value<'static>> {
    match value {
        Value::Option(Some(inner)) => members(*inner),
        Value::Map(entries) => (entries.into_iter())
            .filter_map(|(name, entry)| Some((Leaf::new(name).to_bytes().ok()?, entry)))
            .collect(),
        Value::Struct(inner) => match inner.data {
            Data::NewType { value } => members(value),
            Data::Struct { fields } => (fields.into_iter())
                .map(|(name, field)| (name.as_bytes().to_vec(), field))
                .collect(),
            Data::Unit | Data::Tuple { .. } => BTreeMap::new(),
        },
        _ => BTreeMap::new(),
    }
}

/// Returns a name that a map with such names probably takes.
fn made_up_name(names: &ValueType) -> &str {
    match names {
        // Both a `String` and a `Uuid` read this.
        ValueType::Text => "a1a2a3a4-b1b2-41c2-81d2-d3d4d5d6d7d8",
        ValueType::Boolean => "true",
        ValueType::Enum(variants) if let Some(Variant::Unit(name)) = variants.first() => name,
        _ => "1",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::num::NonZeroU8;
    use std::time::Duration;

    use serde::{Deserialize, Serialize};
    use serde_json::json;

    use super::shape_of;
    use crate::field::{Counter, DisableFlag, List, Max, Set, Whole};

    #[derive(Serialize, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
    enum State {
        Open,
        Paid { cents: u32 },
    }

    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Line {
        #[serde(alias = "amount", skip_serializing_if = "Option::is_none")]
        quantity: Option<NonZeroU8>,
    }

    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Order {
        #[serde(alias = "remark", alias = "comment")]
        note: String,
        id: u128,
        weight: Option<f32>,
        is_gift: bool,
        states: Set<State>,
        events: List<Option<String>>,
        views: Counter,
        best: Max,
        is_open: DisableFlag,
        price: Whole<Line>,
        tags: Vec<String>,
        wait: Duration,
        lines: BTreeMap<u8, Line>,
        parts: BTreeMap<String, Self>,
        other: serde_json::Value,
    }

    #[test]
    fn a_shape_has_every_field_that_a_probe_can_see_through() {
        let expected = json!({
            "note": "text", "remark": ["alias", "note"], "comment": ["alias", "note"],
            "id": ["integer", 0, null], "weight": "number", "is_gift": "boolean",
            "states": ["set", ["enum", "Open", {"Paid": "json"}]], "events": ["list", "json"],
            "views": "counter", "best": "max", "is_open": "disable-flag",
            "price": "json", "tags": "json", "wait": "json",
            "lines": {
                "*": {"quantity": ["integer", 1, 255], "amount": ["alias", "quantity"]},
                "*names": ["integer", 0, 255]
            }
        });
        assert_eq!(shape_of::<Order>().to_string(), expected.to_string());
        let counters = shape_of::<BTreeMap<String, Counter>>();
        assert_eq!(counters.to_string(), r#"{"*":"counter"}"#);
    }
}
