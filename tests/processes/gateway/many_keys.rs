//! Reads of many keys, batches, sessions, and what a write returns.

use std::collections::BTreeSet;

use anyhow::ensure;
use futures_util::future::try_join_all;
use serde_json::json;

use super::{Api, start};
use gateway::Settings;
use starling::{Kind, Right};
use starling_tests::access::{connect, everywhere};
use starling_tests::workload::make_bucket;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_is_atomic_and_a_read_of_many_keys_keeps_their_order() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    let reader = Api::start(
        cluster.client().await?,
        Settings {
            is_read_only: true,
            ..Settings::default()
        },
    )
    .await?;
    api.create("b", "value").await?;
    api.create("s", "strong").await?;
    let create = |sort: &str| {
        let changes = json!([{ "op": "put", "value": sort }]);
        json!({ "sort": sort, "if_unchanged": true, "changes": changes })
    };
    let batch = json!({ "keys": [create("2"), create("1")] });
    let mut contexts = json!(null);
    for is_retry in [false, true] {
        let mut written = api
            .send(
                "POST b/keys/k/batch",
                &[("idempotency-key", "a")],
                &batch,
                200,
            )
            .await?;
        ensure!(written.json["repeated"] == is_retry);
        contexts = written.json["contexts"].take();
    }
    api.send(
        "POST b/keys/k/batch",
        &[],
        json!({ "keys": [create("3"), create("1")] }),
        412,
    )
    .await?;
    api.send(
        "POST b/keys/k/batch",
        &[],
        json!({ "keys": [create("3"), create("3")] }),
        400,
    )
    .await?;
    api.send("POST s/keys/k/batch", &[], &batch, 409).await?;
    reader
        .send("POST b/keys/read/batch", &[], &batch, 403)
        .await?;
    let replace = json!({ "context": contexts[0], "changes": [{ "op": "put", "value": "new" }] });
    api.send("POST b/keys/k?sort=2", &[], replace, 200).await?;

    api.send("PUT s/keys/k?sort=1", &[], "strong", 200).await?;
    let wanted =
        json!({ "keys": (["2", "3", "1"].map(|sort| json!({ "key": "k", "sort": sort }))) });
    for (bucket, values) in [
        ("b", json!([["new"], [], ["1"]])),
        ("s", json!([[], [], ["strong"]])),
    ] {
        let read = reader
            .send(&format!("POST {bucket}/read"), &[], &wanted, 200)
            .await?
            .json;
        let entries = read["entries"].as_array().unwrap().iter();
        ensure!(
            json!(Vec::from_iter(
                entries.map(|entry| &entry["contents"]["values"])
            )) == values,
            "{read}"
        );
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_returns_its_count_and_says_that_it_made_a_sibling() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.send(
        "PUT limits",
        &[],
        json!({ "kind": "counter", "key_expiry": "fixed", "ttl": "1h" }),
        200,
    )
    .await?;
    let add = json!({ "changes": [{ "op": "increment", "number": 1 }] });
    let counted = try_join_all(
        (0..20).map(|_| api.send("POST limits/keys/ada?return_contents=true", &[], &add, 200)),
    )
    .await?;
    let counts = counted.iter().map(|answer| {
        answer.json["contents"]["number"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap()
    });
    ensure!(BTreeSet::<u32>::from_iter(counts) == BTreeSet::from_iter(1..=20));

    api.create("b", "value").await?;
    for (value, siblings) in [("tea", 0), ("tea", 1), ("cups", 2)] {
        let written = api.send("PUT b/keys/k", &[], value, 200).await?.json;
        ensure!(
            written["siblings"] == siblings && written["warning"].is_string() == (siblings > 0),
            "{written}"
        );
        ensure!(written["contents"].is_null());
    }

    let admin = cluster.client().await?;
    everywhere(|| admin.grant("writer", &[Right::Write], &["b"])).await?;
    cluster.run_line("access enforce").await?.expect(0, &[])?;
    let writer = connect(&cluster, &cluster.certificates().client("writer")?).await?;
    let writer = Api::start(writer, Settings::default()).await?;
    ensure!(writer.send("PUT b/keys/k", &[], "x", 200).await?.json["siblings"].is_null());
    writer
        .send("PUT b/keys/k?return_contents=true", &[], "x", 403)
        .await?;
    ensure!(admin.bucket("b").get("k").await?.siblings().len() == 4);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_never_reads_an_owner_that_lacks_its_write() -> anyhow::Result<()> {
    let (mut cluster, api) = start(3).await?;
    make_bucket(&cluster, &cluster.client().await?, "b", Kind::Register).await?;
    cluster.node(2).stop().await?;
    let written = api
        .send("PUT b/keys/k", &[(SESSION, "new")], "x", 200)
        .await?;
    let session = [(SESSION, written.header(SESSION))];
    let other = Api::start(cluster.client().await?, Settings::default()).await?;
    let read = other
        .send("GET b/keys/k/raw?r=1", &session, "", 200)
        .await?;
    ensure!(read.body == b"x" && !read.header(SESSION).is_empty());
    other.send("GET b/keys", &session, "", 400).await?;
    other
        .send("GET b/keys/k", &[(SESSION, "damaged")], "", 400)
        .await?;

    cluster.node(0).stop().await?;
    cluster.node(1).stop().await?;
    cluster.node(2).start()?;
    cluster.node(2).wait_ready().await?;
    let other = super::impatient(&cluster).await?;
    other.send("GET b/keys/k?r=1", &[], "", 404).await?;
    let many = json!({ "keys": [{ "key": "k" }] }).to_string();
    let refusals = try_join_all(
        [
            ("GET b/keys/k?r=1", ""),
            ("GET b/keys/k/scan?r=1", ""),
            ("POST b/read?r=1", &many),
        ]
        .map(|(line, body)| other.send(line, &session, body, 503)),
    );
    ensure!(
        refusals
            .await?
            .iter()
            .all(|answer| answer.json["type"] == "urn:starling:session_behind")
    );
    cluster.finish()
}

const SESSION: &str = "starling-session";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_background_batch_is_written_and_an_unknown_priority_is_refused() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("c", "counter").await?;
    let changes = json!([{ "op": "increment", "number": 1 }]);
    let batch = json!({ "keys": [{ "sort": "", "changes": changes }] });
    for (priority, status) in [("live", 200), ("background", 200), ("urgent", 400)] {
        let headers = [("starling-priority", priority)];
        api.send("POST c/keys/k/batch", &headers, &batch, status)
            .await?;
    }
    let counter = cluster.client().await?.bucket("c").counter("k");
    ensure!(counter.read().await?.value() == 2);
    cluster.finish()
}
