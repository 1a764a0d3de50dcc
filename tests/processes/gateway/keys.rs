//! Keys of every kind through the API.

use std::collections::BTreeSet;

use anyhow::ensure;
use serde_json::{Value, json};

use super::{Api, expect, start};
use starling_tests::cluster::{Cluster, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn siblings_are_shown_any_bytes_pass_and_an_outage_says_what_holds() -> anyhow::Result<()> {
    let (mut cluster, api) = start(3).await?;
    api.create("b", "value").await?;
    api.send("GET b/keys/k", &[], "", 404).await?;
    for value in ["one", "two"] {
        api.send("PUT b/keys/k?w=3&durability=synced&ttl=1h", &[], value, 200)
            .await?;
    }
    let both = api.send("GET b/keys/k?r=3", &[], "", 200).await?;
    ensure!(both.json["contents"]["values"].as_array().unwrap().len() == 2);
    ensure!(
        api.send("GET b/keys/k/raw", &[], "", 409)
            .await?
            .header("starling-context")
            .is_empty()
    );
    api.send(
        "PUT b/keys/other",
        &[("starling-context", both.header("starling-context"))],
        "x",
        400,
    )
    .await?;
    api.send(
        "PUT b/keys/k",
        &[("starling-context", both.header("starling-context"))],
        "<p>",
        200,
    )
    .await?;
    let raw = api.send("GET b/keys/k/raw", &[], "", 200).await?;
    ensure!(raw.body == b"<p>" && raw.header("content-type") == "application/octet-stream");
    takes_any_bytes_and_refuses_bad_requests(&cluster, &api).await?;
    let api = super::impatient(&cluster).await?;
    cluster.node(0).kill()?;
    cluster.node(1).kill()?;
    let response = api.request("PUT b/keys/k").body("x").send().await?;
    ensure!(
        [503, 504].contains(&response.status().as_u16())
            && response.headers().contains_key("retry-after")
    );
    ensure!(serde_json::from_slice::<Value>(&response.bytes().await?)?["applied"].is_string());
    cluster.finish()
}

async fn takes_any_bytes_and_refuses_bad_requests(
    cluster: &Cluster,
    api: &Api,
) -> anyhow::Result<()> {
    for (hex, key) in [("2e2e", &b".."[..]), ("ff2f00", b"\xff/\0")] {
        expect(
            api.request(&format!("PUT b/keys/{hex}?encoding=hex&sort=fe"))
                .body(vec![0xff]),
            200,
        )
        .await?;
        ensure!(
            cluster
                .client()
                .await?
                .bucket("b")
                .get((key, [0xfe]))
                .await?
                .siblings()
                == [&b"\xff"[..]]
        );
    }
    let binary = api.get("b/keys/2e2e?encoding=hex&sort=fe").await?;
    ensure!(binary["key"] == ".." && binary["contents"]["values"] == json!([{ "hex": "ff" }]));
    for (line, status) in [
        ("GET b/keys/k?tll=1", 400),
        ("GET b/keys/%ff", 400),
        ("PUT b/keys/k?sort=%ff", 400),
        ("GET no/keys/k", 404),
        ("PUT b/keys/k?ttl=soon", 400),
        ("POST b/keys/k", 400),
        ("DELETE b", 405),
        ("GET /v1/no", 404),
    ] {
        api.send(line, &[], "", status).await?;
    }
    api.send("PUT b/keys/k", &[("if-none-match", "*")], "x", 412)
        .await?;
    api.send("PUT b/keys/k", &[], "x".repeat(2 << 20), 413)
        .await?;
    ensure!(
        api.get("/v1/status").await?["members"]
            .as_array()
            .unwrap()
            .len()
            == 3
    );

    Ok(())
}

/// Returns each kind with a change, and the contents after it.
fn changes() -> Vec<(&'static str, Value, Value)> {
    let large = "9007199254740993";
    let add = json!({ "op": "add", "values": ["x"] });
    let set = json!({ "elements": ["x"] });
    let field = json!({ "name": "n", "kind": "counter", "contents": { "number": "2" } });
    let put = json!({ "op": "put", "value": "x" });
    let values = json!({ "values": ["x"] });
    vec![
        ("value", put.clone(), values.clone()),
        ("register", put.clone(), values.clone()),
        ("strong", put.clone(), values.clone()),
        (
            "counter",
            json!({ "op": "increment", "number": large }),
            json!({ "number": large }),
        ),
        (
            "bounded-counter",
            json!({ "op": "increment", "number": 3 }),
            json!({ "number": "3" }),
        ),
        (
            "max",
            json!({ "op": "offer", "number": -4 }),
            json!({ "number": "-4" }),
        ),
        (
            "min",
            json!({ "op": "offer", "number": 4 }),
            json!({ "number": "4" }),
        ),
        (
            "flag",
            json!({ "op": "enable" }),
            json!({ "enabled": true }),
        ),
        (
            "disable-flag",
            json!({ "op": "disable" }),
            json!({ "enabled": false }),
        ),
        ("set", add.clone(), set.clone()),
        ("grow-set", add.clone(), set.clone()),
        ("remove-set", add.clone(), set),
        ("hll", add, json!({ "number": "1" })),
        (
            "map",
            json!({ "op": "increment", "number": 2, "path": ["n"], "kind": "counter" }),
            json!({ "fields": [field] }),
        ),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_is_changed_once_by_a_retry() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    for (kind, change, contents) in changes() {
        api.create(kind, kind).await?;
        let line = format!("POST {kind}/keys/k");
        let once = [("idempotency-key", "order-17")];
        for is_retry in [false, true] {
            let written = api
                .send(&line, &once, json!({ "changes": [change] }), 200)
                .await?;
            ensure!(written.json["repeated"] == is_retry, "{kind}");
        }
        ensure!(
            api.get(&format!("{kind}/keys/k")).await?["contents"] == contents,
            "{kind}"
        );
    }
    refuses_bad_changes(&api).await?;
    cluster.finish()
}

async fn refuses_bad_changes(api: &Api) -> anyhow::Result<()> {
    for (bucket, change, key, status) in [
        (
            "counter",
            json!({ "op": "increment", "number": 1 }),
            "order-17",
            422,
        ),
        (
            "counter",
            json!({ "op": "increment", "number": 1, "value": "x" }),
            "a",
            400,
        ),
        (
            "counter",
            json!({ "op": "increment", "number": "1e30" }),
            "b",
            400,
        ),
        (
            "bounded-counter",
            json!({ "op": "increment", "number": -4 }),
            "c",
            409,
        ),
    ] {
        let line = format!("POST {bucket}/keys/k");
        let body = json!({ "changes": [change] });
        ensure!(
            api.send(&line, &[("idempotency-key", key)], body, status)
                .await?
                .json["applied"]
                == "no"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strong_keys_honour_conditions() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("s", "strong").await?;
    api.send("PUT s/keys/k", &[("if-match", "*")], "x", 412)
        .await?;
    let first = api
        .send("PUT s/keys/k", &[("if-none-match", "*")], "x", 200)
        .await?;
    let tag = first.header("etag");
    let weak = format!("W/{}", first.header("etag"));
    ensure!(
        api.send("GET s/keys/k/raw", &[], "", 200)
            .await?
            .header("etag")
            == tag
    );
    for (line, name, value, status) in [
        ("PUT s/keys/k", "if-none-match", "*", 412),
        ("GET s/keys/k", "if-none-match", &weak, 304),
        ("PUT s/keys/k", "if-match", &weak, 412),
        ("PUT s/keys/k", "if-match", "17", 400),
        ("PUT s/keys/k?w=1", "if-match", tag, 400),
        (
            "PUT s/keys/k",
            "if-match",
            &format!("\"other\", {tag}"),
            200,
        ),
        ("GET s/keys/k", "if-match", tag, 412),
        ("DELETE s/keys/k", "if-match", tag, 412),
        ("DELETE s/keys/k", "if-match", "*", 200),
        ("GET s/keys/k", "if-none-match", tag, 404),
    ] {
        api.send(line, &[(name, value)], "y", status).await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_have_each_key_and_item_once() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("r", "register").await?;
    api.create("l", "list").await?;
    for at in 10..35 {
        api.send(&format!("PUT r/keys/k{}?sort={at}", at % 5), &[], at, 200)
            .await?;
        api.send(
            "POST l/keys/k",
            &[],
            json!({ "changes": [{ "op": "append", "values": [at.to_string()] }] }),
            200,
        )
        .await?;
    }
    let all = async |path: &str, list: &str, field: &str| {
        let mut all = Vec::new();
        let mut cursor = String::new();
        loop {
            let page = api.get(&format!("{path}&limit=2{cursor}")).await.unwrap();
            let entries = page.pointer(list).unwrap().as_array().unwrap().iter();
            all.extend(entries.map(|entry| entry[field].as_str().unwrap().parse::<u32>().unwrap()));
            let Some(next) = page["next"].as_str() else {
                return all;
            };
            cursor = format!("&cursor={next}");
        }
    };
    let listed = all("r/keys?", "/keys", "sort").await;
    ensure!(listed.len() == 25 && BTreeSet::from_iter(listed).len() == 25);
    ensure!(
        all("r/keys/k0/scan?reverse=true&from=15", "/entries", "sort").await == [30, 25, 20, 15]
    );
    ensure!(all("l/keys/k/entries?", "/contents/items", "item").await == Vec::from_iter(10..35));
    let position = api.get("l/keys/k").await?["contents"]["items"][0]["position"].take();
    let changes = json!([
        { "op": "insert", "after": "", "before": position, "values": ["9"] },
        { "op": "remove_items", "positions": [position] },
    ]);
    api.send("POST l/keys/k", &[], json!({ "changes": changes }), 200)
        .await?;
    ensure!(all("l/keys/k/entries?", "/contents/items", "item").await[..2] == [9, 11]);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_bucket_is_named_in_the_code_and_the_title() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    let create = "bucket create small --max-size 1MiB";
    cluster.run_line(create).await?.expect(0, &[])?;
    let key = std::cell::Cell::new(0);
    let refused = until("the bucket is full", async || {
        let line = format!("PUT small/keys/{}", key.replace(key.get() + 1));
        api.send(&line, &[], "1".repeat(200_000), 507).await.ok()
    });
    let problem = refused.await?.json;
    ensure!(problem["code"] == "bucket_full" && problem["title"] == "bucket full");
    cluster.finish()
}
