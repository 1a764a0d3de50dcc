//! Updates of values and strong keys beside deletes, and of keys that expire.

use std::time::Duration;

use anyhow::{Context, ensure};

use starling::{Bucket, Bytes, Error, FailureCode, KeyExpiry, Kind, Outcome};
use starling_tests::cluster::{Cluster, Options, block_on, until};

const HOUR: Duration = Duration::from_secs(3_600);

fn touch(siblings: &[Bytes]) -> Result<Vec<u8>, &'static str> {
    let old = siblings.first().ok_or("logged out")?;
    Ok([old, &b"+"[..]].concat())
}

async fn expires_ms(bucket: &Bucket, key: &str) -> anyhow::Result<Option<u64>> {
    let page = bucket.contents(key, Kind::Value).next_page().await?;
    Ok(page.context("no value")?[0].expires_ms)
}

fn is_refused_for_expiry<T>(result: Result<T, Error>) -> bool {
    result.is_err_and(|error| {
        error.code() == Some(&FailureCode::VALUE_EXPIRES) && error.outcome() == Outcome::NotApplied
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_update_brings_back_a_deleted_or_expired_value() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("logins").await?;
    let (logins, other) = (client.bucket("logins"), cluster.client().await?);
    let other = other.bucket("logins");

    logins.put("ada", "in").await?;
    let beside_logout = |siblings: &[Bytes]| {
        block_on(other.delete("ada")).unwrap();
        touch(siblings)
    };
    ensure!(logins.try_update("ada", beside_logout).await?.is_err());

    logins.put("bob", "in").ttl(Duration::from_secs(1)).await?;
    let until_expiry = |siblings: &[Bytes]| {
        let is_gone = async || {
            other
                .get("bob")
                .await
                .ok()
                .filter(|it| it.siblings().is_empty())
        };
        drop(block_on(until("the login has expired", is_gone)).unwrap());
        touch(siblings)
    };
    ensure!(
        logins
            .try_update("bob", until_expiry)
            .ttl(HOUR)
            .await?
            .is_err()
    );

    // An update with an operation id writes twice. The logout waits for the first write.
    for key in (0..50).map(|number| number.to_string()) {
        logins.put(&key, "in").await?;
        let logout = async {
            while other.get(&key).r(1).await?.siblings() == ["in"] {}
            other.delete(&key).await
        };
        let update = logins.try_update(&key, touch).idempotency_key("touch");
        drop(tokio::try_join!(update, logout)?);
        let left = logins.get(&key).await?;
        ensure!(
            left.siblings().is_empty(),
            "login {key} has outlived its logout"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_of_a_value_removes_no_expiry_unasked() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("seats").await?;
    let seats = client.bucket("seats");
    let confirm = || seats.update("7a", |siblings| [&siblings.concat()[..], b"+"].concat());

    confirm().keep_ttl().await?;
    ensure!(expires_ms(&seats, "7a").await?.is_none());
    confirm().idempotency_key("first").await?;
    confirm().ttl(HOUR).await?;
    let end = expires_ms(&seats, "7a").await?.context("no expiry")?;
    ensure!(is_refused_for_expiry(confirm().await));
    ensure!(is_refused_for_expiry(
        confirm().idempotency_key("new").await
    ));
    ensure!(confirm().idempotency_key("first").await?.is_repeated());
    confirm().keep_ttl().await?;
    confirm().keep_ttl().idempotency_key("kept").await?;
    ensure!(expires_ms(&seats, "7a").await? == Some(end));
    confirm().no_ttl().await?;
    ensure!(expires_ms(&seats, "7a").await?.is_none());
    ensure!(seats.get("7a").await?.siblings() == ["++++++"]);

    // These buckets have a rule, which `keep_ttl` overrides for an existing key.
    client.create_bucket("cache").ttl(HOUR).await?;
    let cache = client.bucket("cache");
    cache.update("k", |_| "new").keep_ttl().await?;
    let end = expires_ms(&cache, "k").await?.context("no expiry")?;
    cache.update("k", |_| "kept").keep_ttl().await?;
    ensure!(expires_ms(&cache, "k").await? == Some(end));
    cache.update("k", |_| "renewed").await?;
    ensure!(expires_ms(&cache, "k").await? >= Some(end));

    let logins = client.create_bucket("logins").ttl(HOUR);
    logins.key_expiry(KeyExpiry::Renewed).await?;
    let logins = client.bucket("logins");
    logins.put("k", "in").ttl(HOUR / 2).await?;
    logins.update("k", |_| "kept").keep_ttl().await?;
    ensure!(logins.get("k").await?.ttl().context("no expiry")? <= HOUR / 2);
    logins.update("k", |_| "renewed").await?;
    ensure!(logins.get("k").await?.ttl() > Some(HOUR / 2));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_of_a_strong_key_removes_no_expiry_unasked() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("seats").strong().await?;
    let seats = client.strong("seats");
    let confirm = || seats.update("7a", |old| [&old.unwrap_or_default()[..], b"+"].concat());
    let ttl = async || anyhow::Ok(seats.get_with_ttl("7a").await?.context("no key")?.1);

    confirm().idempotency_key("first").await?;
    confirm().ttl(HOUR).await?;
    ensure!(is_refused_for_expiry(seats.update("7a", |_| "sold").await));
    ensure!(is_refused_for_expiry(
        confirm().idempotency_key("new").await
    ));
    ensure!(confirm().idempotency_key("first").await?.value == "++");
    ensure!(seats.try_update("7a", |_| Err::<&str, _>("no")).await? == Err("no"));
    confirm().keep_ttl().idempotency_key("new").await?;
    ensure!(ttl().await?.is_some());
    ensure!(confirm().no_ttl().await?.value == "++++" && ttl().await?.is_none());
    Ok(())
}
