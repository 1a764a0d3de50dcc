//! The fuzz target for the import of documents.
//!
//! ```text
//!   input = u8 format | u8 options, one bit for each | the file
//! ```

use std::collections::BTreeSet;

use clap::ValueEnum;
use serde_bytes::ByteBuf;

use super::{plan, source_with};
use crate::import::dialect::Dialect;
use crate::import::document::{DocumentOptions, FieldTypes, fit_to};
use crate::import::doubt::Doubt;
use crate::import::record::Record;
use crate::import::{DocumentSpec, ImportPlan, KeySpec, ValueSpec, precheck};
use starling::wire::{Edit, Field, Mutation};
use starling::{Key, Kind, MapState, Shape, State};
use views::record::RecordForm;

/// Imports a file into documents in memory, and exports them as plain records.
///
/// # Panics
/// On a finding.
pub fn check(input: &[u8]) {
    let Some((&[format, options], content)) = input.split_first_chunk() else {
        return;
    };
    let has = |bit: u8| options & (1 << bit) != 0;
    let named = |bit, name: &str| Vec::from_iter(has(bit).then(|| name.to_owned()));
    let document = DocumentOptions {
        counters: named(0, "n"),
        sets: named(1, "tags"),
        wholes: named(2, "a.b"),
    };
    let spec = document.into_spec().expect("the options do not overlap");
    let plan = ImportPlan {
        kind: Kind::Map,
        key: KeySpec::field(if has(3) { "id.S" } else { "id" }),
        value: ValueSpec::Document(spec.clone()),
        ..plan(0, 0)
    };
    let (_file, mut source) = source_with(format, content);
    source.options.records_in = has(4).then(|| "data".to_owned());
    source.options.dialect = has(5).then_some(Dialect::Postgres);
    source.options.accepted = Doubt::value_variants().to_vec();
    if precheck::check(&source, &plan, &[]).is_err() {
        return;
    }
    let records = source.records(&plan.required_fields());
    let mut records = records.expect("a checked file has a header");
    while let Some(entry) = records.next().expect("a checked file can be read") {
        if let Ok(record) = entry.record
            && let Ok(write) = plan.convert(&record)
        {
            check_record(&spec, &record, &write.key, &write.edits);
        }
    }
}

/// A document has each name once, takes its record again, and comes back from its plain record.
fn check_record(spec: &DocumentSpec, record: &Record, key: &Key, edits: &[Edit]) {
    let stored = MapState::try_from(stored(edits, 0)).expect("a map");
    let again = fit_to(&stored, &Shape::Untyped, edits).expect("a record fits its own document");
    assert!(again.iter().all(|edit| edit.mutation != Mutation::Delete));
    let mut types = FieldTypes::default();
    spec.note_types(record, &Shape::Untyped, &mut types);
    let form = RecordForm::new(&types.summary().json_fields, false);
    let plain = form.record(key, &stored).expect("no name has two kinds");
    let json = serde_json::to_string(&plain).expect("a record is JSON");
    // A cell of a table that was imported as JSON comes back as a string.
    if record.json().is_some() && types.summary().mixed_fields.is_empty() {
        let exported = Record::from_json(&json).expect("a record is an object");
        assert_eq!(spec.edits(&exported, &Shape::Untyped).as_deref(), Ok(edits));
    }
}

/// Returns the map that edits create at this depth of their paths.
fn stored(edits: &[Edit], depth: usize) -> State {
    let kind_at = |edit: &Edit| match edit.path.len() == depth + 1 {
        true => edit.kind,
        false => Kind::Map,
    };
    let name_of = |edit: &Edit| (edit.path[depth].clone(), kind_at(edit));
    let names: BTreeSet<(ByteBuf, Kind)> = edits.iter().map(name_of).collect();
    let field = |own: (ByteBuf, Kind)| {
        let edits = Vec::from_iter(edits.iter().filter(|edit| name_of(edit) == own).cloned());
        let elements = edits.iter().flat_map(|edit| match &edit.mutation {
            Mutation::Add(elements) => elements.clone(),
            _ => Vec::new(),
        });
        let state = match (own.1, &edits[0].mutation) {
            (Kind::Map, _) => stored(&edits, depth + 1),
            (_, Mutation::Put(value)) => State::Register(Some(value.clone())),
            (_, Mutation::Increment(count)) => State::Counter(*count),
            _ => State::Set(elements.collect()),
        };
        Field {
            name: own.0,
            kind: own.1,
            state,
            is_default: false,
        }
    };
    State::Map(names.into_iter().map(field).collect())
}

/// Returns the inputs that the fuzzer starts with.
pub fn seeds() -> Vec<Vec<u8>> {
    let files: [([u8; 2], &str); 5] = [
        (
            [0, 0b111],
            "id,Avg. price,a.b,n,tags,x\\.y\n1,4,[1],7,\"{'a', 'b'}\",z\n1,,,,\"{\"\"a\"\",b}\",\n",
        ),
        ([1, 0], "id\t'=x\t_escaped\n1\t''=1\t'=x\n"),
        (
            [2, 0b111],
            r#"{"id":1,"N":2.0,"tags":[1,[2]],"a":{"b":"x","c. d":{"e":true}},"z":null}"#,
        ),
        (
            [2, 0b1_1000],
            r#"{"n":[1],"data":[{"id":{"S":"u"},"l":[{"b":1e2}]}],"s":"]"}"#,
        ),
        (
            [2, 0],
            r#"{"id":{"$oid":"2a"},"features":[{"id":"\u0041"}]}"#,
        ),
    ];
    let plain = files.map(|(head, text)| [&head, text.as_bytes()].concat());
    let compressed = zstd::encode_all(&b"id\n1\n"[..], 1).unwrap_or_default();
    let compressed = [&[0, 0], &compressed[..]].concat();
    plain.into_iter().chain([compressed]).collect()
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::{Just, Strategy, any, prop_oneof, proptest};
    use proptest::sample::select;
    use serde_json::{Value, json};

    use super::{check, seeds};

    #[test]
    fn the_seeds_pass_the_check() {
        seeds().iter().for_each(|seed| check(seed));
    }

    fn value() -> impl Strategy<Value = Value> {
        let names = || select(&["a", "b", "n", "tags", "a.b", " x", "y (", "\\", "."][..]);
        let texts = select(&["", "1", "true", "x", "\"x\"", "[1]", "{}"][..]);
        let scalar = prop_oneof![
            Just(Value::Null),
            any::<i8>().prop_map(Value::from),
            texts.prop_map(Value::from),
        ];
        scalar.prop_recursive(3, 20, 4, move |inner| {
            prop_oneof![
                vec(inner.clone(), 0..3).prop_map(Value::from),
                btree_map(names(), inner, 0..4).prop_map(|members| json!(members)),
            ]
        })
    }

    proptest! {
        #[test]
        fn random_records_pass_the_check(options in 0..8_u8, a in value(), tags in value()) {
            let record = json!({ "id": 1, "n": 2, "a": { "b": a, "c": a }, "tags": tags });
            check(&[&[2, options], record.to_string().as_bytes()].concat());
        }
    }
}
