//! The JSON of a shape, in which users declare it, and in which nodes and backups keep it.
//!
//! ```text
//!   shape = {NAME: shape | ["alias", NAME], ..}       a map with named fields
//!         | {"*": shape, "*names": type}              a map of entries; names are text by default
//!         | type                                      a register
//!         | ["set", type] | ["list", type]
//!         | "counter" | "max" | "min" | "flag" | "disable-flag" | "untyped"
//!   type  = "text" | "json" | "boolean" | "number"
//!         | "integer" | ["integer", LEAST, MOST]      64 bits with a sign; null is no bound
//!         | ["enum", NAME | {NAME: "json"}, ..]       variants without data, and with data
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde_json::{Map, Number, Value, json};
use thiserror::Error;

use super::{MAX_SHAPE, Shape, ValueType, Variant};
use crate::kinds::Kind;

/// The text is not the JSON of a shape.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("the shape is not valid, and was not stored: {0}")]
pub struct BadShape(String);

impl FromStr for Shape {
    type Err = BadShape;

    fn from_str(text: &str) -> Result<Self, BadShape> {
        if text.len() > MAX_SHAPE {
            return Err(BadShape(format!("shorten it to {MAX_SHAPE} bytes")));
        }
        let fields = serde_json::from_str::<Map<String, Value>>(text)
            .map_err(|error| BadShape(format!("write a JSON object ({error})")))?;
        map_of(&fields).map_err(BadShape)
    }
}

/// Writes compact JSON with sorted names, so equal shapes have equal texts.
impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match json_of(self) {
            object @ Value::Object(_) => object.fmt(f),
            untyped => json!({ ENTRIES: untyped }).fmt(f),
        }
    }
}

fn map_of(members: &Map<String, Value>) -> Result<Shape, String> {
    let Some(entries) = members.get(ENTRIES) else {
        let field = |(name, json): (&String, &Value)| {
            let shape = match json.as_array().map(Vec::as_slice) {
                Some([tag, Value::String(main)]) if tag == "alias" => Shape::Alias(main.clone()),
                _ => shape_of(json).map_err(|why| format!("in the field {name:?}, {why}"))?,
            };
            Ok((name.clone(), shape))
        };
        let fields = members.iter().map(field);
        return fields.collect::<Result<_, _>>().map(Shape::Struct);
    };
    if members.keys().any(|name| name != ENTRIES && name != NAMES) {
        return Err("a map with \"*\" can have no named fields".to_owned());
    }
    let names = members.get(NAMES).map_or(Ok(ValueType::Text), type_of)?;
    Ok(Shape::Map(names, Box::new(shape_of(entries)?)))
}

fn shape_of(json: &Value) -> Result<Shape, String> {
    let scalar = SCALARS.into_iter().find(|kind| json == kind.name());
    match (json, json.as_array().map(Vec::as_slice)) {
        (Value::Object(members), _) => map_of(members),
        (_, Some([tag, values])) if tag == "set" => type_of(values).map(Shape::Set),
        (_, Some([tag, values])) if tag == "list" => type_of(values).map(Shape::List),
        _ if json == "untyped" => Ok(Shape::Untyped),
        _ => scalar.map_or_else(
            || type_of(json).map(Shape::Register),
            |kind| Ok(Shape::Scalar(kind)),
        ),
    }
}

fn type_of(json: &Value) -> Result<ValueType, String> {
    let bound = |json: &Value| match json {
        Value::Null => Some(None),
        _ => json.as_number()?.as_i128().map(Some),
    };
    let found = match json.as_array().map(Vec::as_slice) {
        Some([tag, least, most]) if tag == "integer" => (bound(least).zip(bound(most)))
            .filter(|&(least, most)| most.is_none() || least <= most)
            .map(|(least, most)| ValueType::Integer(least, most)),
        Some([tag, variants @ ..]) if tag == "enum" => {
            let variants = variants.iter().map(variant_of);
            variants.collect::<Option<_>>().map(ValueType::Enum)
        }
        _ => NAMED.into_iter().find(|it| json == it.0).map(|it| it.1),
    };
    found.ok_or_else(|| format!("{:.60} is no type. {TYPES}", json.to_string()))
}

fn variant_of(json: &Value) -> Option<Variant> {
    match json {
        Value::String(name) => Some(Variant::Unit(name.clone())),
        Value::Object(one) if one.len() == 1 && one.values().all(|data| data == "json") => {
            one.keys().next().cloned().map(Variant::WithData)
        }
        _ => None,
    }
}

fn json_of(shape: &Shape) -> Value {
    match shape {
        Shape::Untyped => json!("untyped"),
        Shape::Register(values) => json_of_type(values),
        Shape::Set(values) => json!(["set", json_of_type(values)]),
        Shape::List(values) => json!(["list", json_of_type(values)]),
        Shape::Scalar(kind) => json!(kind.name()),
        Shape::Struct(fields) => {
            let fields = fields.iter().map(|(name, shape)| (name, json_of(shape)));
            json!(BTreeMap::from_iter(fields))
        }
        Shape::Map(ValueType::Text, entries) => json!({ ENTRIES: json_of(entries) }),
        Shape::Map(names, entries) => {
            json!({ ENTRIES: json_of(entries), NAMES: json_of_type(names) })
        }
        Shape::Alias(main) => json!(["alias", main]),
    }
}

fn json_of_type(values: &ValueType) -> Value {
    let name = NAMED.into_iter().find(|it| it.1 == *values).map(|it| it.0);
    match (values, name) {
        (ValueType::Integer(least, most), None) => {
            let [least, most] = [least, most].map(|bound| bound.and_then(Number::from_i128));
            json!(["integer", least, most])
        }
        (ValueType::Enum(variants), _) => {
            let variants = variants.iter().map(|variant| match variant {
                Variant::Unit(name) => json!(name),
                Variant::WithData(name) => json!({ name: "json" }),
            });
            [json!("enum")].into_iter().chain(variants).collect()
        }
        (_, name) => json!(name),
    }
}

const ENTRIES: &str = "*";
const NAMES: &str = "*names";
const SCALARS: [Kind; 5] = [
    Kind::Counter,
    Kind::Max,
    Kind::Min,
    Kind::Flag,
    Kind::DisableFlag,
];
const NAMED: [(&str, ValueType); 5] = [
    ("text", ValueType::Text),
    ("json", ValueType::Json),
    ("boolean", ValueType::Boolean),
    ("number", ValueType::Number),
    ("integer", ValueType::INTEGER),
];
const TYPES: &str = "Write \"text\", \"json\", \"boolean\", \"number\", \"integer\", \
    [\"integer\", LEAST, MOST] or [\"enum\", NAME, ..]. A field can also be \"counter\", \"max\", \
    \"min\", \"flag\", \"disable-flag\", [\"set\", TYPE], [\"list\", TYPE], or an object of fields";
