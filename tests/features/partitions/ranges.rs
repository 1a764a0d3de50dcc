//! Deleting a range: through the client, the command and the gateway.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::fronts::{TOKEN, exchange};
use starling::wire::Mutation;
use starling::{
    Bucket, BucketSetting, ErrorKind, Key, KeyExpiry, Kind, Outcome, RangeDeleted, Right,
};
use starling_tests::access::{connect, denial, everywhere};
use starling_tests::cluster::{Cluster, Options, block_on};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Message {
    author: String,
    text: String,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_named_keys_are_deleted() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("values").await?;
    let values = client.bucket("values");
    for partition_key in ["acme/a", "acme/b", "acme", "acme-labs/a"] {
        fill(&values, partition_key, 0..30).await?;
    }
    fill(&values, "acme/long", 0..1_500).await?;
    values.put("acme/a", "an empty sort key").await?;
    try_join_all((0..40).map(|at| values.put(format!("acme/{at}"), "x").into_future())).await?;

    let within = || values.delete_within("acme");
    let refused = within().prefix("").await.err();
    ensure!(refused.is_some_and(|error| error.kind() == ErrorKind::BadRequest));
    ensure!(within().range("0001".."0005").await?.deleted == 4);
    ensure!(within().range("0025"..="0027").await?.deleted == 3);
    ensure!(within().prefix("001").range("0015"..).await?.deleted == 5);
    let left = [0..1, 5..15, 20..25, 28..30].into_iter().flatten();
    ensure!(sort_keys(&values, "acme").await? == Vec::from_iter(left.map(sort_key)));

    let session = client.session().bucket("values");
    ensure!(session.delete_within("acme/a").await?.deleted == 31);
    let tenant = || values.delete_partition_keys("acme/");
    ensure!(tenant().range("0010".."0020").await?.deleted == 20);
    let report = tenant().await?;
    ensure!((report.deleted, report.kept) == (1_550, 0), "{report:?}");
    ensure!(tenant().await?.deleted == 0);
    let left = values.keys().collect().await?;
    ensure!(left.len() == 18 + 30, "{left:?}");
    ensure!(left.iter().all(|key| !key.partition.starts_with(b"acme/")));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_is_deleted_or_refused() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    let bytes = || b"x".to_vec().into();
    for (kind, name) in Kind::ALL {
        let mutation = match kind {
            Kind::GrowSet | Kind::BoundedCounter => {
                client.create_bucket(name).kind(kind).await?;
                let refusal = client.bucket(name).delete_within("k").await.unwrap_err();
                ensure!(refusal.kind() == ErrorKind::WrongKind, "{refusal}");
                continue;
            }
            Kind::Counter | Kind::Map => Mutation::Increment(3),
            Kind::Value | Kind::Register => Mutation::Put(bytes()),
            Kind::Set | Kind::RemoveSet | Kind::Sketch => Mutation::Add(vec![bytes()]),
            Kind::Max | Kind::Min => Mutation::Offer(3),
            Kind::Flag | Kind::DisableFlag => Mutation::Switch(true),
            Kind::List => Mutation::insert(vec![bytes()]),
        };
        let expiring = format!("expiring-{name}");
        client.create_bucket(name).kind(kind).await?;
        let bucket = client.create_bucket(&expiring).kind(kind);
        let hour = Duration::from_secs(3_600);
        bucket.key_expiry(KeyExpiry::Fixed).ttl(hour).await?;
        for bucket in [client.bucket(name), client.bucket(expiring)] {
            for key in ["1", "2", "3"].map(|sort| Key::new("k", sort)) {
                let mutation = mutation.clone();
                match kind {
                    Kind::Map => bucket.map(key).change("n", Kind::Counter, mutation).await?,
                    _ => bucket.change(key, kind, mutation).await?,
                };
            }
            let report = bucket.delete_within("k").range(.."3").await?;
            let left = bucket.scan_states("k", kind).collect().await?;
            let counts = (report.deleted, report.kept, left.len());
            ensure!(counts == (2, 0, 1), "{}: {counts:?}", bucket.name());
        }
    }

    client.create_bucket("strong").strong().await?;
    let (strong, values) = (client.bucket("strong"), client.bucket("value"));
    let in_session = client.session().bucket("value");
    let missing = client.bucket("missing");
    for (deletion, kind) in [
        (strong.delete_within("k"), ErrorKind::WrongKind),
        (strong.delete_partition_keys("k"), ErrorKind::WrongKind),
        (missing.delete_within("k"), ErrorKind::UnknownBucket),
        (values.delete_within(""), ErrorKind::BadRequest),
        (
            values.delete_within("k").range("9".."10"),
            ErrorKind::BadRequest,
        ),
        (values.delete_within("k").w(4), ErrorKind::BadRequest),
        (values.delete_partition_keys(""), ErrorKind::BadRequest),
        (in_session.delete_partition_keys("k"), ErrorKind::BadRequest),
    ] {
        let refusal = deletion.await.unwrap_err();
        let found = (refusal.kind(), refusal.outcome());
        ensure!(found == (kind, Outcome::NotApplied), "{refusal}");
    }

    everywhere(|| client.grant("reader", &[Right::Read], &["value"])).await?;
    everywhere(|| client.grant("writer", &[Right::Write], &["value"])).await?;
    everywhere(|| client.enforce_access(true)).await?;
    for name in ["reader", "writer"] {
        let user = connect(&cluster, &cluster.certificates().client(name)?).await?;
        denial(user.bucket("value").delete_within("k").await)?;
    }
    ensure!(sort_keys(&values, "k").await? == ["3"]);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_document_stays_whole_and_holds_up_no_other() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("messages").kind(Kind::Map).await?;
    let messages = client.documents::<Message>("messages");
    let key = |at| Key::new("room", sort_key(at));
    let message = |text: &str| Message {
        author: "ada".to_owned(),
        text: text.to_owned(),
    };
    let create = |at| messages.create(key(at), message("old")).into_future();
    try_join_all((0..300).map(create)).await?;

    // The first batch is deleted, and the page with all other documents has been read.
    let other = messages.clone();
    let interfere = once(move || {
        for at in [150, 151, 280] {
            block_on(other.update(key(at), |message| message.text = "new".to_owned())).unwrap();
        }
        block_on(other.delete(key(200))).unwrap();
    });
    let room = messages.within("room");
    let report = room.delete_range(.."0290").on_progress(interfere).await?;
    ensure!((report.deleted, report.kept) == (287, 3), "{report:?}");
    ensure!(report.kept_keys == [150, 151, 280].map(key));
    let left = messages.scan("room").range(.."0290").collect().await?;
    ensure!(left.len() == 3 && left.iter().all(|entry| *entry.read == message("new")));

    create(5).await?;
    ensure!(room.delete_range(.."0290").await?.deleted == 4);
    ensure!(room.delete_all().await?.deleted == 10);
    ensure!(messages.scan("room").collect().await?.is_empty());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_exceed_a_page_a_read_or_a_batch_are_deleted() -> anyhow::Result<()> {
    let cluster = Cluster::start(one_node()).await?;
    let client = cluster.client().await?;
    client.create_bucket("maps").kind(Kind::Map).await?;
    let maps = client.bucket("maps");
    let map = |sort: &str| maps.map(Key::new("k", sort));
    for field in 0..10 {
        let register = map("unreadable").register(sort_key(field));
        register.set(vec![0; 1_000_000]).await?;
    }
    // A node resets counters one by one, and at most 10,000 of a key under a condition.
    let wide = (0..25).map(|at| (sort_key(at), 1));
    for (sort, thousands) in wide.chain([("long".to_owned(), 5), ("longer".to_owned(), 11)]) {
        for thousand in 0..thousands {
            let write = map(&sort).update(|fields| {
                for at in 0..1_000 {
                    fields.counter(format!("{thousand}-{at}")).add(1);
                }
            });
            write.await?;
        }
    }
    let report = maps.delete_within("k").await?;
    ensure!((report.deleted, report.kept) == (28, 0), "{report:?}");
    for sort in ["0000", "0024", "long", "longer", "unreadable"] {
        ensure!(map(sort).len().await? == 0, "{sort}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_death_is_survived_and_after_two_a_repetition_finishes() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("values").await?;
    let quick = client
        .create_bucket("quick")
        .setting(BucketSetting::R(Some(1)));
    quick.setting(BucketSetting::W(Some(1))).await?;
    let (values, quick) = (client.bucket("values"), client.bucket("quick"));
    fill(&values, "k", 0..600).await?;
    let owners = client.owners("values", "k");
    let place = |owner: usize| {
        let mut nodes = cluster.nodes().iter();
        nodes.position(|node| node.id() == owners[owner].node)
    };
    let (first, second) = place(0).zip(place(1)).context("no owners")?;
    let cluster = Arc::new(Mutex::new(cluster));
    let kill = |at| {
        let cluster = Arc::clone(&cluster);
        once(move || cluster.lock().unwrap().node(at).kill().unwrap())
    };

    let deletion = values.delete_within("k").range(.."0300");
    ensure!(deletion.on_progress(kill(first)).await?.deleted == 300);

    // With w = 1, the dead node could be the only one that has a key.
    let second_long = Duration::from_secs(1);
    ensure!(quick.delete_within("k").timeout(second_long).await.is_err());
    quick.delete_within("k").r(2).await?;

    let deletion = values.delete_within("k").timeout(5 * second_long);
    let error = deletion.on_progress(kill(second)).await.unwrap_err();
    ensure!(error.is_retryable() && error.outcome() == Outcome::MaybeApplied);
    ensure!(error.to_string().contains("keys deleted: 128"), "{error}");

    let mut cluster = Arc::into_inner(cluster).unwrap().into_inner().unwrap();
    cluster.node(first).start()?;
    cluster.node(second).start()?;
    cluster.wait_ready().await?;
    ensure!(values.delete_within("k").await?.kept == 0);
    ensure!(values.scan("k").r(3).collect().await?.is_empty());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_deletes_only_with_its_flag_and_a_clear_range() -> anyhow::Result<()> {
    let (cluster, values) = two_tenants().await?;
    for (arguments, code, text) in [
        ("acme/a --to 0005", 64, "'acme/a' and a sort key before"),
        ("--key-prefix acme/", 64, "pass --accept-data-loss"),
        ("--accept-data-loss", 64, "<KEY>"),
        ("a --key-prefix a --accept-data-loss", 64, "cannot be used"),
        ("--key-prefix= --accept-data-loss", 64, "--key-prefix"),
        ("acme/a --from= --accept-data-loss", 64, "--from"),
        (
            "acme/a --from 0002 --to 0005 --accept-data-loss",
            0,
            "deleted 3, kept 0",
        ),
        ("acme/a --prefix 001 --accept-data-loss", 0, "deleted 10,"),
        (
            "--key-prefix acme/ --accept-data-loss --json",
            0,
            "\"deleted\":27",
        ),
    ] {
        let line = format!("delete-range values {arguments}");
        cluster.run_line(&line).await?.expect(code, &[text])?;
    }
    ensure!(values.keys().collect().await?.len() == 20);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gateway_deletes_only_a_clear_range() -> anyhow::Result<()> {
    let (cluster, values) = two_tenants().await?;
    let refused = [
        json!({}),
        json!({ "key": "acme/a", "key_prefix": "acme/" }),
        json!({ "key_prefix": "" }),
        json!({ "key": "acme/a", "from": "" }),
        json!({ "key": "acme/a", "to": null }),
        json!({ "key": "acme/a", "until": "0005" }),
    ];
    let accepted = [
        (json!({ "key": "acme/a", "from": "0002", "to": "0005" }), 3),
        (
            json!({ "key": "acme/a", "prefix": { "hex": "303031" } }),
            10,
        ),
        (json!({ "key_prefix": "acme/" }), 27),
    ];
    let head = format!("HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {TOKEN}\r\n");
    let post = |body: &Value| {
        format!(
            "POST /v1/buckets/values/delete-range {head}Content-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.to_string().len()
        )
    };
    let bodies = refused.iter().chain(accepted.iter().map(|(body, _)| body));
    let last = format!("GET /v1/openapi.json {head}Connection: close\r\n\r\n");
    let requests = String::from_iter(bodies.map(post).chain([last]));
    let responses = exchange(&cluster, "gateway", &requests).await?;
    let mut responses = responses.split("HTTP/1.1 ").skip(1);
    for body in refused {
        let response = responses.next().context("no response")?;
        ensure!(response.starts_with('4'), "{body}: {response}");
    }
    for (body, count) in accepted {
        let response = responses.next().context("no response")?;
        let report = format!("{{\"deleted\":{count},\"kept\":0,\"kept_keys\":[]}}");
        ensure!(response.ends_with(&report), "{body}: {response}");
    }
    let document = responses.next().context("no response")?;
    ensure!(document.contains("/v1/buckets/{bucket}/delete-range"));
    ensure!(values.keys().collect().await?.len() == 20);
    cluster.finish()
}

/// Starts a node with 20 keys under each of three partition keys.
async fn two_tenants() -> anyhow::Result<(Cluster, Bucket)> {
    let cluster = Cluster::start(one_node()).await?;
    let client = cluster.client().await?;
    client.create_bucket("values").await?;
    let values = client.bucket("values");
    for partition_key in ["acme/a", "acme/b", "other/a"] {
        fill(&values, partition_key, 0..20).await?;
    }
    Ok((cluster, values))
}

fn one_node() -> Options {
    Options {
        nodes: 1,
        ..Options::default()
    }
}

/// Returns a closure for `on_progress` that acts after the first batch.
fn once(action: impl FnOnce() + Send) -> impl FnMut(&RangeDeleted) + Send {
    let mut action = Some(action);
    move |_| {
        if let Some(action) = action.take() {
            action();
        }
    }
}

fn sort_key(number: usize) -> String {
    format!("{number:04}")
}

async fn fill(values: &Bucket, partition_key: &str, numbers: Range<usize>) -> anyhow::Result<()> {
    for chunk in Vec::from_iter(numbers).chunks(500) {
        let batch = values.batch(partition_key, |keys| {
            for &number in chunk {
                keys.key(sort_key(number)).value().put("x");
            }
        });
        batch.await?;
    }
    Ok(())
}

async fn sort_keys(values: &Bucket, partition_key: &str) -> anyhow::Result<Vec<String>> {
    let entries = values.scan(partition_key).collect().await?;
    let sort_keys = entries.into_iter().map(|entry| entry.key.sort.into_vec());
    Ok(sort_keys.map(String::from_utf8).collect::<Result<_, _>>()?)
}
