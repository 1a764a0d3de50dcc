//! Files as other databases and public data sets write them. Each is imported as it is meant, or
//! the import says what it has done or why it refuses.

use anyhow::ensure;
use serde_json::{Map, Value, json};

use super::{cluster, expect, file, records};
use starling::{Kind, Right};
use starling_tests::cluster::{Cluster, CommandOutput, until};

/// Imports a file as documents into the bucket that has the first part of the file's name.
async fn import(
    cluster: &Cluster,
    name: &str,
    content: impl AsRef<[u8]>,
    options: &str,
) -> anyhow::Result<CommandOutput> {
    file(cluster, name, content)?;
    let bucket = name.split('.').next().unwrap_or_default();
    let line = format!("import {name} --bucket {bucket} --kind map --restart {options}");
    cluster.run_line(&line).await
}

async fn stored(cluster: &Cluster, bucket: &str) -> anyhow::Result<Value> {
    let line = format!("export {bucket} --records --no-key");
    Ok(records(cluster, &line).await?.into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_with_one_key_merge_in_order_on_request() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let films = r#"{"id":"Ferry","by":"Voss","prize":"none","cast":{"lead":"Ida"}}
        {"id":"Ferry","prize":{"name":"Gull"},"cast":"unknown"}"#;
    let options = "--key-field id --accept repeated-keys,mixed-types";
    import(&cluster, "a.json", films, options)
        .await?
        .expect(0, &[])?;
    let found = stored(&cluster, "a").await?;
    let merged = json!({"id": "Ferry", "by": "Voss", "prize": {"name": "Gull"}, "cast": "unknown"});
    ensure!(found == json!([merged]), "{found}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn headings_sets_and_nested_keys_are_read_as_they_are_meant() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let table = "id,Avg. price,PM2.5,tags\n1,4,7,\"{new,vip}\"\n2,,,\"{'new', 'vip'}\"\n";
    let imported = import(&cluster, "a.csv", table, "--key-field id --set-field tags").await?;
    imported.expect(0, &["into nested fields: \"PM2.5\"."])?;
    let (found, tags) = (stored(&cluster, "a").await?, ["new", "vip"]);
    let first = json!({"id": "1", "Avg. price": "4", "PM2": {"5": "7"}, "tags": tags});
    ensure!(
        found == json!([first, {"id": "2", "tags": tags}]),
        "{found}"
    );

    let item = r#"{"_id":{"$oid":"2a"},"Item":{"n":{"N":3}}}"#;
    let options = "--key-template 'u:{_id.$oid}' --sort-field Item.n.N";
    let imported = import(&cluster, "b.json", item, options).await?;
    ensure!(!imported.err.contains("is an object"), "{imported:?}");
    ensure!(expect(&cluster, "keys b").await?.out == "u:2a\t3\n");
    let imported = import(&cluster, "c.json", item, "--key-field _id").await?;
    imported.expect(1, &["c.json:1: the field _id is an object", "'_id.$oid'"])?;
    let options = "--key-field _id --accept object-keys";
    import(&cluster, "c.json", item, options)
        .await?
        .expect(0, &[])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_refusal_of_an_outer_object_names_the_option_that_imports_it() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    // The outer object is longer than a record may be.
    let parks = json!({ "features": [{"id": "p1"}, {"id": "p2"}], "note": "x".repeat(9 << 20) });
    let compressed = zstd::encode_all(parks.to_string().as_bytes(), 1)?;
    let small = br#"{"type":"FeatureCollection","features":[{"id":"p1"},{"id":"p2"}]}"#;
    for (name, content) in [("a.json.zst", &compressed[..]), ("b.geojson", small)] {
        let refused = import(&cluster, name, content, "--key-field id").await?;
        refused.expect(1, &["nothing was imported", "--records-in features"])?;
        let options = "--key-field id --records-in features";
        let imported = import(&cluster, name, content, options).await?;
        imported.expect(0, &["2 records written"])?;
    }
    let imported = import(&cluster, "c.json", small, "--key-field type").await?;
    imported.expect(1, &["only one record", "--records-in features"])?;
    let options = "--key-field type --accept one-record";
    import(&cluster, "c.json", small, options)
        .await?
        .expect(0, &[])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_has_the_limits_of_a_save_with_and_without_a_counter() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let record = |id: &str, fields: std::ops::Range<usize>, value: &str| {
        let mut record: Map<_, _> = fields.map(|n| (format!("f{n}"), value.into())).collect();
        record.insert("id".into(), id.into());
        Value::from(record).to_string() + "\n"
    };
    let large = "x".repeat(900_000);
    let content = record("wide", 0..1_500, "1")
        + &record("large", 1..7, &large)
        + &record("too wide", 0..20_001, "1")
        + &record("grows", 1..4, &large)
        + &record("grows", 4..7, &large);
    for (name, counter) in [("a.json", ""), ("b.json", "--counter-field f0")] {
        let options = format!("--key-field id --accept repeated-keys {counter}");
        let imported = import(&cluster, name, &content, &options).await?;
        let refusals = [
            ":2: document large",
            ":3: the record has 20,002 ",
            ":5: document grows",
        ];
        imported.expect(1, &refusals)?;
        imported.expect(1, &["2 records written", "3 errors"])?;
        let found = stored(&cluster, &name[..1]).await?;
        ensure!(found[0].as_object().map(Map::len) == Some(1_501));
        ensure!(found[1]["id"] == "grows" && found[2].is_null());
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_can_overwrite_a_document_that_has_become_too_large() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let client = cluster.client().await?;
    client.create_bucket("a").kind(Kind::Map).await?;
    let document = client.bucket("a").map("k");
    for name in ["a", "b", "c", "d", "e"] {
        document.register(name).set("x".repeat(900_000)).await?;
    }
    let refused = cluster.run_line("export a --records").await?;
    refused.expect(1, &["k: ", "this key is not exported"])?;
    let imported = import(&cluster, "a.csv", "id,a\nk,small\n", "--key-field id").await?;
    imported.expect(0, &[])?;
    ensure!(stored(&cluster, "a").await?[0]["a"] == "small");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_import_never_gives_a_field_another_kind() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let table = "id,stats.n,tags\nada,7,new\n";
    let counter = "--key-field id --counter-field stats.n";
    import(&cluster, "a.csv", table, counter)
        .await?
        .expect(0, &[])?;
    let both = format!("{counter} --set-field tags");
    for (content, options, remedy) in [
        (table, "--key-field id", "stats.n as a counter"),
        (table, "--key-field id", "pass it to --counter-field"),
        (table, &both, "leave out its --set-field"),
        ("id,stats\nada,none\n", "--key-field id", "stats as a map"),
    ] {
        let refused = import(&cluster, "a.csv", content, options).await?;
        refused.expect(1, &["a.csv:2: ", remedy, "new bucket"])?;
    }
    let found = stored(&cluster, "a").await?;
    ensure!(
        found == json!([{"id": "ada", "stats": {"n": 7}, "tags": "new"}]),
        "{found}"
    );

    // A client that may only write cannot check that.
    let admin = cluster.client().await?;
    admin.grant("feed", &[Right::Write], &["a"]).await?;
    admin.enforce_access(true).await?;
    let feed = cluster.certificates().client("feed")?;
    until("the rules are enforced", async || {
        let read = cluster.run_line_as(&feed, "keys a").await.ok()?;
        read.err.contains("denied").then_some(())
    })
    .await?;
    file(&cluster, "more.csv", "id,tags\nbob,old\n")?;
    let line = "import more.csv --bucket a --key-field id";
    let imported = cluster.run_line_as(&feed, line).await?;
    imported.expect(1, &["nothing was imported", "have `read` granted"])?;
    ensure!(expect(&cluster, "keys a").await?.out == "ada\n");
    cluster.finish()
}
