//! Documents that leave as plain records.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use fastrand::Rng;
use serde_json::{Map, Value, json};

use super::{cluster, expect, file, records};

/// The names of fields, some of which need quotes or escapes.
const NAMES: [&str; 9] = [
    "a",
    "b.c",
    "Avg. price",
    "No.",
    "-x",
    "$d",
    "e\\",
    "größe",
    " f (g)",
];
/// Strings that look like other things.
const TEXTS: [&str; 9] = [
    "36", "true", "[1]", "{}", "\"q\"", "", " x\n", "null", "=1+1",
];

/// Draws the value of a field. Its name and depth decide whether it is a string, an object, or
/// anything else.
fn field(random: &mut Rng, shapes: u64, depth: u32) -> Value {
    match Rng::with_seed(shapes).u8(..if depth < 3 { 4 } else { 2 }) {
        0 => TEXTS[random.usize(..TEXTS.len())].into(),
        1 => [
            json!(random.i64(..)),
            json!(f64::from(random.i16(..)) / 8.0),
            json!(random.bool()),
            json!([]),
            json!([null, "7", {"x": [1.5]}]),
        ][random.usize(..5)]
        .clone(),
        _ => object(random, shapes, depth + 1).into(),
    }
}

fn object(random: &mut Rng, shapes: u64, depth: u32) -> Map<String, Value> {
    let mut of_names = Rng::with_seed(!shapes);
    let members = NAMES.map(|name| (name, of_names.u64(..)));
    let always = random.usize(..NAMES.len());
    let mut object = Map::new();
    for (at, (name, shapes)) in members.into_iter().enumerate() {
        if at == always || random.u8(..4) == 0 {
            object.insert(name.to_owned(), field(random, shapes, depth));
        }
    }
    object
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_comes_back_with_the_options_that_its_import_prints() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    for round in 0..4 {
        let seed = fastrand::u64(..);
        let mut random = Rng::with_seed(seed);
        let mut given = Vec::from_iter((0..30).map(|id| {
            let mut record = object(&mut random, seed, 0);
            record.insert("id".into(), json!({ "n": id }));
            record.insert("visits".into(), random.i64(..).into());
            record.insert("codes".into(), json!([1, 2]));
            record.insert("any".into(), field(&mut random, id, 2));
            Value::from(record)
        }));
        file(&cluster, "a.json", json!({ "data": given }).to_string())?;
        let line = format!(
            "import a.json --json --bucket b{round} --kind map --records-in data --key-field id.n \
             --counter-field visits --set-field codes --whole-field any"
        );
        let summary: Value = serde_json::from_str(&expect(&cluster, &line).await?.out)?;
        ensure!(
            summary["mixed_fields"] == json!([]),
            "seed {seed}: {summary}"
        );
        let options: Vec<String> = serde_json::from_value(summary["export_options"].clone())?;
        let line = format!("export b{round} '{}'", options.join("' '"));
        given.sort_by_key(Value::to_string);
        let back = records(&cluster, &line).await?;
        let difference = back.iter().zip(&given).find(|(back, given)| back != given);
        ensure!(back == given, "seed {seed}: {difference:?}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_get_and_find_print_the_same_record_and_guess_no_type() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let content = r#"{"id":"a","age":36,"zip":1067,"n":2}{"id":"b","age":7,"zip":"01067"}"#;
    file(&cluster, "a.json", content.replace("}{", "}\n{"))?;
    let line = "import a.json --bucket b --kind map --key-field id --counter-field n";
    let refused = cluster.run_line(line).await?;
    refused.expect(1, &["come back as strings: \"zip\""])?;
    let notes = ["starling export b --records --no-key --json-field age\n"];
    let line = format!("{line} --accept mixed-types");
    expect(&cluster, &line).await?.expect(0, &notes)?;
    expect(&cluster, "index create b id").await?;
    for (options, age) in [("", json!("36")), ("--json-field age", json!(36))] {
        let expected = json!({"_key": "a", "id": "a", "age": age, "zip": "1067", "n": 2});
        for command in ["export b", "get b a", "find b id a"] {
            let found = records(&cluster, &format!("{command} --records {options}")).await?;
            ensure!(found.first() == Some(&expected), "{command}: {found:?}");
        }
    }

    expect(&cluster, "incr b a 1 --field age").await?;
    expect(&cluster, "bucket create c --kind counter").await?;
    for (line, code, text) in [
        ("export b --records", 1, r#"{"_key":"b","#),
        (
            "export b --records",
            1,
            "a: age is the name of several fields",
        ),
        ("find b id --records", 1, "left out: document a"),
        ("get b a --records", 1, "several fields"),
        ("get b nobody --records", 1, "no such document"),
        ("export b --format csv", 64, "add --records"),
        ("export c --records", 64, "only for documents"),
    ] {
        cluster.run_line(line).await?.expect(code, &[text])?;
    }
    cluster.finish()
}

fn rows(table: &str) -> anyhow::Result<Vec<BTreeMap<String, String>>> {
    let rows = csv::Reader::from_reader(table.as_bytes()).into_deserialize();
    let mut rows = rows.collect::<Result<Vec<_>, _>>()?;
    rows.sort();
    Ok(rows)
}

const TABLE: &str = "id,Avg. price,address.zip,PM2\\.5,=sum,n,tags\n\
    a,1.50,01067,,=1+1,7,\"[\"\"new\"\",\"\"vip\"\"]\"\n\
    b,,,\"x,\ny\",'=1,-1,\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_comes_back_with_and_without_escaped_formulas() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let options = "--kind map --key-field id --counter-field n --set-field tags";
    file(&cluster, "a.csv", TABLE)?;
    expect(&cluster, &format!("import a.csv --bucket a {options}")).await?;
    let line = "export a --records --no-key --format csv";
    let raw = format!("{line} --raw-cells");
    let plain = expect(&cluster, &raw).await?;
    ensure!(rows(&plain.out)? == rows(TABLE)?, "{plain:?}");

    let escaped = expect(&cluster, line).await?;
    let first = rows(&escaped.out)?.pop().context("no row")?;
    ensure!(
        first["'=sum"] == "'=1+1" && first["_escaped"] == "'=sum",
        "{first:?}"
    );
    file(&cluster, "b.csv", escaped.out)?;
    expect(&cluster, &format!("import b.csv --bucket b {options}")).await?;
    let copy = expect(&cluster, &raw.replace(" a ", " b ")).await?;
    ensure!(rows(&copy.out)? == rows(TABLE)?, "{copy:?}");

    expect(&cluster, "register set b c x --field _escaped").await?;
    let refused = cluster
        .run_line("export b --records -o b.out --format csv")
        .await?;
    refused.expect(1, &["use --format jsonl"])?;
    expect(&cluster, "export b --records -o b.out --format jsonl").await?;

    // `--restart` overwrites only a file that it recognises as an export.
    for options in ["", "--restart"] {
        expect(
            &cluster,
            &format!("export a --records -o out.csv {options}"),
        )
        .await?;
    }
    let saved = std::fs::read_to_string(cluster.directory().join("out.csv"))?;
    ensure!(
        saved.starts_with(r#""_key","'=sum","Avg. price","#),
        "{saved}"
    );
    cluster.finish()
}
