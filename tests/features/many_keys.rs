//! Reads of many keys share requests, and each key has the result of a single read.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use starling::{Bucket, Client, ErrorKind, Key, Kind, Observation, Observer, Profile};
use starling_tests::cluster::{Cluster, Options, Signal, until};

/// The number of calls of each name.
#[derive(Debug, Clone, Default)]
struct Calls(Arc<Mutex<BTreeMap<&'static str, usize>>>);

impl Observer for Calls {
    fn operation_ended(&self, operation: &Observation<'_>) {
        *self.0.lock().unwrap().entry(operation.name).or_default() += 1;
    }
}

impl Calls {
    /// Returns the calls for many keys and for one key since the last time.
    fn take(&self) -> (usize, usize) {
        let calls = std::mem::take(&mut *self.0.lock().unwrap());
        let count = |name| calls.get(name).copied().unwrap_or(0);
        (count("read_many"), count("read"))
    }

    /// Repeats a check until it takes no single read. Replicas differ for a moment after a write.
    async fn until_shared(
        &self,
        check: impl AsyncFn() -> anyhow::Result<()>,
    ) -> anyhow::Result<usize> {
        let shared = until("reads that share requests", || async {
            self.take();
            let checked = check().await;
            let (shared, single) = self.take();
            (checked.is_err() || single == 0).then(|| checked.map(|()| shared))
        });
        shared.await?
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct User {
    city: String,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_keys_take_one_request_for_each_node_and_keep_their_results() -> anyhow::Result<()> {
    let options = Options {
        nodes: 4,
        ..Options::default()
    };
    let mut cluster = Cluster::start(options).await?;
    let calls = Calls::default();
    let builder = cluster.client_builder().observer(calls.clone());
    let client = builder.connect().await?;
    client.create_bucket("values").await?;
    let values = client.bucket("values");
    try_join_all((0..KEYS).map(|key| {
        values
            .put(key.to_string(), key.to_string())
            .w(3)
            .into_future()
    }))
    .await?;
    values.delete("0").w(3).await?;
    let requests = calls
        .until_shared(async || check_values(&values).await)
        .await?;
    ensure!((1..=4).contains(&requests), "{requests}");

    check_contexts_and_errors(&client).await?;
    check_large_values(&values, &calls).await?;
    check_finds(&client, &calls).await?;
    check_quota(&cluster).await?;

    let session = client.session();
    calls.take();
    check_values(&session.bucket("values")).await?;
    ensure!(
        calls.take() == (0, KEYS),
        "a session sends its tokens with each key"
    );

    cluster.nodes()[0].signal(Signal::Stop)?;
    check_values(&values).await?;
    cluster.nodes()[0].signal(Signal::Continue)?;

    // The node misses a write of each key, and coordinates some of them right after its start.
    cluster.node(1).kill()?;
    calls
        .until_shared(async || check_values(&values).await)
        .await?;
    let keys = || (0..KEYS).map(|key| key.to_string());
    try_join_all(keys().map(|key| values.delete(key).into_future())).await?;
    cluster.node(1).start()?;
    cluster.node(1).wait_alive().await?;
    let mut reads = cluster.client().await?.bucket("values").multi_get(keys());
    while let Some((key, read)) = reads.next().await {
        ensure!(read?.siblings().is_empty(), "{key} is back");
    }
    cluster.finish()
}

/// Each key but the first holds its own name.
async fn check_values(values: &Bucket) -> anyhow::Result<()> {
    let mut reads = values.multi_get((0..KEYS).map(|key| key.to_string()));
    let mut count = 0;
    while let Some((key, read)) = reads.next().await {
        let expected = Some(&key.partition[..]).filter(|name| *name != b"0");
        ensure!(read?.single()?.map(|value| &value[..]) == expected, "{key}");
        count += 1;
    }
    ensure!(count == KEYS);
    Ok(())
}

async fn check_contexts_and_errors(client: &Client) -> anyhow::Result<()> {
    let values = client.bucket("values");
    let keys = ["a", "b"].map(|sort| Key::new("pair", sort));
    for key in &keys {
        values.put(key, "old").w(3).await?;
    }
    let too_long = Key::new("pair", vec![0; 1 << 20]);
    let mut reads = values.multi_get([&keys[..], std::slice::from_ref(&too_long)].concat());
    while let Some((key, read)) = reads.next().await {
        ensure!(read.is_err() == (key == too_long));
        if let Ok(read) = read {
            values.put(&key, "new").context(read.context()).await?;
            ensure!(values.get(&key).await?.siblings().len() == 1);
        }
    }
    let mut reads = client.bucket("none").multi_get(keys);
    for _ in 0..2 {
        let (_, read) = reads.next().await.context("a key has no result")?;
        ensure!(read.is_err_and(|error| error.kind() == ErrorKind::UnknownBucket));
    }
    Ok(())
}

async fn check_large_values(values: &Bucket, calls: &Calls) -> anyhow::Result<()> {
    let keys = Vec::from_iter((0..6).map(|sort| Key::new("large", sort.to_string())));
    for key in &keys {
        values.put(key, vec![7; 1 << 20]).await?;
    }
    calls.take();
    let mut reads = values.multi_get(keys);
    while let Some((_, read)) = reads.next().await {
        ensure!(read?.single()?.is_some_and(|value| value.len() == 1 << 20));
    }
    ensure!(calls.take() == (1, 6), "large values are read alone");
    Ok(())
}

async fn check_finds(client: &Client, calls: &Calls) -> anyhow::Result<()> {
    client.create_bucket("users").kind(Kind::Map).await?;
    client.create_index("users", "city").await?;
    let users = client.documents::<User>("users");
    let user = User {
        city: "Oslo".to_owned(),
    };
    let create = |key: usize| {
        users
            .create(Key::new("team", key.to_string()), &user)
            .into_future()
    };
    try_join_all((0..50).map(create)).await?;
    let requests = calls.until_shared(async || {
        let find = || users.find("city").eq("Oslo");
        ensure!(find().next_page().await?.len() == 50);
        ensure!(find().count(1_000).await? == 50);
        Ok(())
    });
    ensure!(requests.await? == 2);
    Ok(())
}

async fn check_quota(cluster: &Cluster) -> anyhow::Result<()> {
    let limit = cluster.run_line("access limit batch --requests 5").await?;
    limit.expect(0, &[])?;
    let url = cluster.url_as(&cluster.certificates().client("batch")?);
    let calls = Calls::default();
    let builder = Client::builder_of_url(&url)?.observer(calls.clone());
    let builder = builder.default_profile(Profile::new().max_retries(0));
    let values = builder.connect().await?.bucket("values");
    let mut reads = values.multi_get((0..40).map(|sort| Key::new("none", sort.to_string())));
    while reads.next().await.is_some() {}
    let (shared, single) = calls.take();
    ensure!(shared == 1 && single >= 35, "each key counts: {single}");
    Ok(())
}

const KEYS: usize = 120;
