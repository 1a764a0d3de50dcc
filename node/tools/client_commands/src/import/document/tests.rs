//! Tests of the conversion of records to documents.

use super::{ByteBuf, DocumentOptions, DocumentSpec, Mutation, Record, Shape};

fn options(counter: &str, set: &str, whole: &str) -> DocumentOptions {
    DocumentOptions {
        counters: vec![counter.to_owned()],
        sets: vec![set.to_owned()],
        wholes: vec![whole.to_owned()],
    }
}

fn spec() -> DocumentSpec {
    options("stats.n", "tags", "plan").into_spec().unwrap()
}

fn json(text: &str) -> Record {
    Record::from_json(text).unwrap()
}

fn cell(heading: &str, text: &str) -> Record {
    Record::from_row(&[heading.to_owned()], vec![text.to_owned()]).unwrap()
}

fn stored(record: &Record) -> String {
    let join = |all: &[ByteBuf]| {
        let all: Vec<_> = all
            .iter()
            .map(|bytes| String::from_utf8_lossy(bytes))
            .collect();
        all.join("/")
    };
    let edits = spec().edits(record, &Shape::Untyped).unwrap().into_iter();
    let edits = edits.map(|edit| match edit.mutation {
        Mutation::Put(text) => format!("{} = {}", join(&edit.path), join(&[text])),
        Mutation::Increment(count) => format!("{} + {count}", join(&edit.path)),
        Mutation::Add(all) => format!("{} has {}", join(&edit.path), join(&all)),
        other => panic!("{other:?}"),
    });
    edits.collect::<Vec<_>>().join("; ")
}

#[test]
fn a_cell_and_its_json_are_stored_alike() {
    for (heading, text, object, expected) in [
        (
            "a.zip",
            "01067",
            r#"{"a":{"zip":"01067"}}"#,
            "a/zip = 01067",
        ),
        ("No.", "1.50", r#"{"No.":1.50,"b":null}"#, "No. = 1.50"),
        ("Avg. price", "4", r#"{"Avg. price":4}"#, "Avg. price = 4"),
        (r"from\to", "4", r#"{"from\\to":4}"#, r"from\to = 4"),
        ("tags", "{'b', '1'}", r#"{"tags":["b",1]}"#, "tags has 1/b"),
        (r"a\.b", "{x}", r#"{"a.b":"{x}","tags":[]}"#, "a.b = {x}"),
        ("stats.n", " 7", r#"{"Stats":{"N":7.0}}"#, "stats/n + 7"),
        ("tags", "b, 1,b,", r#"{"tags":["b",1]}"#, "tags has 1/b"),
        ("tags", r#"["a;b"]"#, r#"{"tags":["a;b"]}"#, "tags has a;b"),
        ("plan", r#" "x""#, r#"{"plan":"x"}"#, r#"plan = "x""#),
        (
            "plan",
            r#"{"b":1, "a":2}"#,
            r#"{"plan":{"b":1,"a":2}}"#,
            r#"plan = {"a":2,"b":1}"#,
        ),
    ] {
        assert_eq!(stored(&cell(heading, text)), expected);
        assert_eq!(stored(&json(object)), expected);
    }
}

#[test]
fn an_object_that_is_named_as_a_counter_is_a_map_of_counters() {
    let record = json(r#"{"stats":{"n":{"a":1,"b":0}}}"#);
    assert_eq!(stored(&record), "stats/n/a + 1; stats/n/b + 0");
}

#[test]
fn an_invalid_field_is_refused_with_the_cause() {
    let deep = format!("{}1{}", r#"{"a":"#.repeat(9), "}".repeat(9));
    for (record, why) in [
        (cell("stats.n", "1.000"), "can mean 1000"),
        (cell("stats.n", " "), "all fields are empty"),
        (cell("tags", "a;b"), "one element or several"),
        (cell("tags", &"x".repeat(5_000)), "the field \"tags\""),
        (cell("plan", "1,5"), "needs JSON"),
        (cell("", "x"), "has no name"),
        (json(r#"{"tags":"a"}"#), "needs a JSON array"),
        (json(r#"{"tags":[null]}"#), "cannot hold null"),
        (json(r#"{"Tags":[],"TAGS":[]}"#), "could be"),
        (json(&deep), "--whole-field"),
    ] {
        let error = spec().edits(&record, &Shape::Untyped).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn a_row_must_not_fill_both_a_field_and_a_member_of_it() {
    let header = ["x", "x 1", "x.1"].map(str::to_owned);
    let row = |cells: [&str; 3]| Record::from_row(&header, cells.map(str::to_owned).to_vec());
    assert_eq!(stored(&row(["", "", "3"]).unwrap()), "x/1 = 3");
    let error = spec()
        .edits(&row(["1", "2", "3"]).unwrap(), &Shape::Untyped)
        .unwrap_err();
    assert!(error.contains("two fields called x"), "{error}");
}

#[test]
fn options_must_not_overlap() {
    assert!(options("a", "a", "b").into_spec().is_err());
    assert!(options("a.b", "c", "a").into_spec().is_err());
}

#[test]
fn a_null_field_is_not_a_misspelt_one() {
    assert!(spec().has_field(&json(r#"{"stats":{"N":null}}"#), "stats.n"));
    assert!(!spec().has_field(&json(r#"{"stats":1}"#), "stats.n"));
}
