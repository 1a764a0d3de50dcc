//! Records and patches against the structs that share their documents.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::super::replacement::stored_form;
use super::super::{decode, encode, shape_of};
use super::{patch, replacement_by_record};
use crate::answers::MapState;
use crate::field::{Counter, Flag, List, Max, Set, Whole};
use wire::{Key, Shape};

#[derive(Default, Serialize, Deserialize)]
enum State {
    #[default]
    Free,
    Rented {
        rider: String,
        cents: u32,
    },
    Broken(u8),
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Position {
    district: String,
    #[serde(alias = "hits")]
    visits: Counter,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Scooter {
    name: String,
    serial: u128,
    is_locked: bool,
    state: State,
    rides: Counter,
    tags: Set<u8>,
    notes: List<String>,
    fastest: Max,
    is_new: Flag,
    reported: Whole<Value>,
    #[serde(alias = "place")]
    position: Position,
    by_hour: BTreeMap<u8, Counter>,
}

const RECORD: &str = r#"{"name": "36", "serial": 340282366920938463463374607431768211455,
    "is_locked": true, "state": {"Rented": {"rider": "J\u00f6rg", "cents": 5}}, "rides": 5,
    "tags": [2, 1], "notes": ["b", "a"], "fastest": 20, "is_new": true,
    "reported": {"z": 1, "a": {"b": 2}}, "position": {"district": "Mitte", "visits": 1},
    "by_hour": {"7": 2}, "_key": "k"}"#;

fn put(shape: &Shape, mut stored: MapState, record: &str) -> Result<MapState, String> {
    let edits = replacement_by_record(shape, &Key::from("k"), &stored, record);
    stored.apply(&edits.map_err(|it| it.into_error_about("k", "saved").to_string())?);
    Ok(stored)
}

fn patched(mut stored: MapState, json: &Value) -> MapState {
    let (shape, key) = (shape_of::<Scooter>(), Key::from("k"));
    stored.apply(&patch(&shape, &key, &stored, &json.to_string()).unwrap());
    stored
}

fn scooter() -> MapState {
    put(&shape_of::<Scooter>(), MapState::default(), RECORD).unwrap()
}

fn shown(stored: &MapState) -> Value {
    let scooter = decode::<Scooter>(stored).unwrap();
    json!(Scooter {
        serial: 0,
        ..scooter
    })
}

#[test]
fn a_record_is_stored_as_its_struct_would_be() {
    let value: Scooter = serde_json::from_str(RECORD).unwrap();
    assert_eq!(scooter(), stored_form(&encode(&value).unwrap()).unwrap());
}

#[test]
fn a_patch_sets_what_it_names_and_keeps_the_rest() {
    let mut expected = shown(&scooter());
    let changes = json!({
        "name": null, "state": {"Rented": {"cents": 9}}, "rides": 7, "tags": [3], "fastest": 10,
        "notes": ["b", "a", "c"], "is_new": false, "reported": {"a": {"c": 3}, "z": null},
        "position": {"visits": null}, "by_hour": {"8": 1}
    });
    let changed = json!({
        "name": "", "state": {"Rented": {"rider": "Jörg", "cents": 9}}, "rides": 7, "tags": [3],
        "fastest": 10, "notes": ["b", "a", "c"], "is_new": false, "by_hour": {"7": 2, "8": 1},
        "reported": {"a": {"b": 2, "c": 3}}, "position": {"district": "Mitte", "visits": 0}
    });
    (expected.as_object_mut().unwrap()).extend(changed.as_object().unwrap().clone());
    let once = patched(scooter(), &changes);
    assert_eq!(shown(&once), expected);
    assert_eq!(shown(&patched(once, &changes)), expected);
    let broken = patched(scooter(), &json!({"state": {"Broken": 1}}));
    assert_eq!(shown(&broken)["state"], json!({"Broken": 1}));
}

#[test]
fn a_patch_reaches_a_field_under_the_names_of_an_older_release() {
    let older = r#"{"place": {"district": "text", "hits": "counter"}}"#;
    let record = r#"{"place": {"district": "Mitte", "hits": 5}}"#;
    let stored = put(&older.parse().unwrap(), MapState::default(), record).unwrap();
    let counted = patched(stored.clone(), &json!({"place": {"hits": 7}}));
    let expected = json!({"district": "Mitte", "visits": 7});
    assert_eq!(shown(&counted)["position"], expected);
    assert!(patched(stored, &json!({"position": null})).is_empty());
}

#[test]
fn a_field_outside_of_the_shape_keeps_its_stored_kind() {
    let record = r#"{"rides": 6, "tags": ["1"], "reported": {"a": 1}, "new": {"n": 1}}"#;
    let stored = put(&Shape::Untyped, scooter(), record).unwrap();
    assert_eq!((stored.counter("rides"), stored.set("tags").len()), (6, 1));
    assert_eq!(stored.register("reported").unwrap(), r#"{"a":1}"#);
    assert_eq!(stored.map("new").unwrap().register("n").unwrap(), "1");
}

#[test]
fn a_record_that_does_not_fit_is_refused_with_the_field_and_its_type() {
    let deep = format!("{}1{}", r#"{"a":"#.repeat(10_000), "}".repeat(10_000));
    for (record, field, cause) in [
        (r#"{"is_locked": "True"}"#, "`is_locked`", "true or false"),
        (r#"{"name": 36}"#, "`name`", "a string"),
        (r#"{"tags": [256]}"#, "`tags`", "from 0 up to 255"),
        (r#"{"rides": 1.5}"#, "`rides`", "counter"),
        (r#"{"state": "Lost"}"#, "`state`", r#""Free""#),
        (r#"{"position": "Mitte"}"#, "`position`", "an object"),
        (r#"{"by_hour": {"x": 1}}"#, "`by_hour.x`", "an integer"),
        (
            r#"{"place": {}, "position": {}}"#,
            "`position`",
            "two names",
        ),
        (r#"{"_key": "other", "name": ""}"#, "`_key`", "differs"),
        (r#"{"tags": []}"#, "", "no value"),
        ("[1]", "", "an object"),
        (&deep, "`a.a", "8 deep"),
    ] {
        let error = put(&shape_of::<Scooter>(), scooter(), record).unwrap_err();
        assert!(error.contains(field) && error.contains(cause), "{error}");
    }
}
