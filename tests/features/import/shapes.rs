//! Exports and imports of records, with and without a shape.

use serde_json::json;

use super::{cluster, expect, file, records};

const SHAPE: &str = r#"{"age": ["integer", 0, 255], "visits": "counter",
    "roles": ["set", "integer"], "notes": ["list", "text"], "best": "max", "is_new": "flag",
    "nick": "json", "zip": "text"}"#;
const USERS: &str = concat!(
    r#"{"_key": "ada", "age": 36, "visits": 7, "roles": [1, 2], "notes": ["b", "a"], "#,
    r#""best": 9, "is_new": true, "nick": "A", "zip": "01067"}"#,
    "\n",
    r#"{"_key": "ada", "_sort": "2027", "visits": 1}"#
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_of_a_shaped_bucket_come_back_as_equal_documents() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    file(&cluster, "shape.json", format!("\u{feff}{SHAPE}"))?;
    file(&cluster, "users.jsonl", USERS)?;
    let import = |file: &str, bucket: &str| {
        format!("import {file} --bucket {bucket} --key-field _key --shape shape.json")
    };
    for _ in 0..2 {
        expect(&cluster, &import("users.jsonl", "users")).await?;
    }
    let written = USERS.lines().map(serde_json::from_str);
    let mut written = written.collect::<Result<Vec<serde_json::Value>, _>>()?;
    written.sort_by_key(serde_json::Value::to_string);
    for line in ["export users --records", "scan users ada --records"] {
        assert_eq!(records(&cluster, line).await?, written);
    }
    let events = records(&cluster, "watch users ada --sort 2027 --once --records").await?;
    let record = json!({"_key": "ada", "_sort": "2027", "visits": 1});
    assert!(events.iter().any(|event| event["record"] == record));
    let stored = expect(&cluster, "scan users ada").await?.out;
    assert!(stored.contains("counter") && !stored.contains("_key"));
    for format in ["jsonl", "csv"] {
        let name = format!("out.{format}");
        expect(&cluster, &format!("export users --records -o {name}")).await?;
        expect(&cluster, &import(&name, format)).await?;
        let copy = expect(&cluster, &format!("scan {format} ada")).await?.out;
        assert_eq!(copy, stored);
    }

    expect(&cluster, "backup create backups").await?;
    expect(&cluster, "bucket drop users --accept-data-loss").await?;
    expect(&cluster, "restore backups --bucket users").await?;
    assert_eq!(records(&cluster, "export users --records").await?, written);
    expect(&cluster, "bucket shape users --remove").await?;
    let untyped = records(&cluster, "get users ada --records").await?;
    assert_eq!(untyped[0]["age"], "36");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_that_would_get_wrong_kinds_or_types_is_refused_whole() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    file(&cluster, "shape.json", SHAPE)?;
    file(&cluster, "users.jsonl", USERS)?;
    file(&cluster, "old.csv", "id,age,roles\nada,36,1\neve,300,x\n")?;
    expect(&cluster, "bucket create users --shape shape.json").await?;
    let misfits = cluster.run_line("import old.csv --bucket users --key-field id");
    let causes = [
        "old.csv:3",
        "`age` needs an integer from 0 up to 255",
        "`roles`",
    ];
    misfits.await?.expect(1, &causes)?;
    assert_eq!(expect(&cluster, "keys users").await?.out, "");

    let import = "import users.jsonl --bucket plain --kind map --key-field _key";
    let causes = ["roles, visits", "--counter-field", "--accept registers"];
    cluster.run_line(import).await?.expect(1, &causes)?;
    expect(&cluster, &format!("{import} --accept registers")).await?;
    expect(&cluster, "get plain ada --sort 2027 --records").await?;
    cluster.finish()
}
