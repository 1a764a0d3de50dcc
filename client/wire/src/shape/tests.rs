//! The JSON, the unions and the checks of shapes.

use proptest::collection::btree_map;
use proptest::prelude::{Strategy, prop_oneof, proptest};
use proptest::sample::select;
use serde_json::{Value, json};

use super::Shape;
use crate::kinds::{Edit, Kind, Mutation};

fn shape(json: &Value) -> Shape {
    json.to_string().parse().unwrap()
}

fn any_shape() -> impl Strategy<Value = Shape> {
    let leaves = json!([
        "text", "number", "counter", "max", "untyped", "integer", ["integer", 0, 255],
        ["integer", 1, null], ["enum", "A"], ["enum", "B", {"C": "json"}], ["set", "text"],
        ["set", "integer"], ["list", "text"]
    ]);
    let leaves = select(leaves.as_array().unwrap().clone());
    let fields = |field: proptest::strategy::BoxedStrategy<Value>| {
        let alias = select(vec![json!(["alias", "a"]), json!(["alias", "b"])]);
        let field = prop_oneof![5 => field, 1 => alias];
        btree_map("[a-c]", field, 0..4).prop_map(|fields| json!(fields))
    };
    let field = leaves.prop_recursive(2, 8, 3, move |inner| {
        let names = select(vec!["text", "integer", "number"]);
        let map = (inner.clone(), names).prop_map(|(it, names)| json!({"*": it, "*names": names}));
        prop_oneof![fields(inner), map]
    });
    fields(field.boxed()).prop_map(|json| shape(&json))
}

proptest! {
    #[test]
    fn the_order_of_declarations_is_irrelevant(
        a in any_shape(),
        b in any_shape(),
        c in any_shape(),
    ) {
        let unite = |a: &Shape, b: &Shape| a.clone().united(b.clone());
        assert_eq!(unite(&a, &a), a);
        assert_eq!(unite(&a, &b), unite(&b, &a));
        assert_eq!(unite(&unite(&a, &b), &c), unite(&a, &unite(&b, &c)));
        assert_eq!(unite(&a, &b).to_string().parse(), Ok(unite(&a, &b)));
    }
}

#[test]
fn a_union_widens_what_it_can_and_leaves_a_conflict_untyped() {
    let old = json!({"age": ["integer", 0, 255], "state": ["enum", "A"], "n": "text", "x": "text"});
    let new = json!({
        "age": ["integer", -1, 9], "state": ["enum", "B"], "n": "counter",
        "x": ["alias", "y"], "y": "text"
    });
    let united = shape(&old).united(shape(&new));
    let expected = json!({
        "age": ["integer", -1, 255], "state": ["enum", "A", "B"], "n": "untyped",
        "x": ["alias", "y"], "y": "text"
    });
    assert_eq!(united, shape(&expected));
    assert_eq!(shape(&old).untyped_in(&united), ["n"]);
}

#[test]
fn a_wrong_declaration_is_refused_with_its_field() {
    for (text, cause) in [
        (r#"{"a": {"b": "string"}}"#, r#""b", "string" is no type"#),
        (r#"{"a": ["integer", 2, 1]}"#, "is no type"),
        (r#"{"a": {"*": "text", "b": "text"}}"#, "no named fields"),
        (r#"["set", "text"]"#, "a JSON object"),
        (&"[".repeat(1 << 20), "shorten"),
    ] {
        let error = text.parse::<Shape>().unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_put_fits_only_if_the_reader_can_read_its_value() {
    let shape = shape(&json!({
        "on": "boolean", "age": ["integer", 0, 255], "id": ["integer", 0, null], "x": "number",
        "state": ["enum", "Open", {"Paid": "json"}], "whole": "json", "visits": "counter",
        "by_day": {"*": "text", "*names": "integer"}, "nick": ["alias", "name"], "name": "text"
    }));
    let put = |path: &str, value: &str| Edit {
        path: path
            .split('.')
            .map(|name| name.as_bytes().to_vec().into())
            .collect(),
        kind: Kind::Register,
        mutation: Mutation::Put(value.as_bytes().to_vec().into()),
    };
    let largest = u128::MAX.to_string();
    for (path, fitting, others) in [
        ("on", &["true"][..], &["True", "1"][..]),
        ("age", &["0", "255"], &["256", "-1", "-0", "1.0", "01", "x"]),
        ("id", &[&largest], &["-1", "1e3"]),
        ("x", &["1", "-1.50"], &["1e999", "NaN"]),
        ("state", &["Open", r#"{"Paid":1}"#], &["Paid", "open", "{}"]),
        ("whole", &["{}", r#""a""#], &["a"]),
        ("whole.district", &[], &["1"]),
        ("visits", &[], &["7"]),
        ("by_day.7", &["a"], &[]),
        ("by_day.monday", &[], &["a"]),
        ("nick", &[], &["a"]),
        ("other.field", &["anything"], &[]),
    ] {
        for value in fitting {
            assert_eq!(shape.check(&put(path, value)), Ok(()));
        }
        for value in others {
            assert!(shape.check(&put(path, value)).is_err(), "{path} {value}");
        }
    }
}
