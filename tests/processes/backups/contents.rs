//! Buckets of every kind, and their contents in a form that can be compared between clusters.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;

use starling::wire::{Edit, Mutation};
use starling::{BucketSetting, Client, Kind};

/// The properties of each bucket, and the pieces of each key with whether they expire.
pub(super) type Dump = BTreeMap<String, Vec<String>>;

fn bytes(number: usize) -> Vec<u8> {
    number.to_string().into_bytes()
}

/// Returns a change of a kind, with so many elements or items. Another seed gives other contents.
fn change(kind: Kind, seed: usize, size: usize) -> Mutation {
    let many = (seed..seed + size)
        .rev()
        .map(|number| bytes(number).into())
        .collect();
    match kind {
        Kind::Value | Kind::Register | Kind::Map => Mutation::Put(bytes(seed).into()),
        Kind::Counter | Kind::BoundedCounter => Mutation::Increment(5 + seed as i64),
        Kind::Set | Kind::GrowSet | Kind::RemoveSet | Kind::Sketch => Mutation::Add(many),
        Kind::Max => Mutation::Offer(seed as i64),
        Kind::Min => Mutation::Offer(-(seed as i64)),
        Kind::Flag | Kind::DisableFlag => Mutation::Switch(seed == 0),
        Kind::List => Mutation::Insert {
            after: None,
            before: None,
            items: many,
        },
    }
}

/// Changes the key `name` in a bucket of each kind, and a field of each kind in a map.
pub(super) async fn write(
    client: &Client,
    name: &str,
    seed: usize,
    size: usize,
) -> anyhow::Result<()> {
    let key = (name, "sort\0");
    for (kind, bucket) in Kind::ALL.into_iter().filter(|(kind, _)| *kind != Kind::Map) {
        let mut edit = Edit::of_key(kind, change(kind, seed, size));
        client
            .bucket(bucket)
            .move_to_end(&key.into(), &mut edit, None)
            .await?;
        client.bucket(bucket).change_all(key, [edit]).await?;
        if !matches!(kind, Kind::BoundedCounter | Kind::GrowSet) {
            let path = vec![b"outer".to_vec().into(), bucket.as_bytes().to_vec().into()];
            let mut edit = Edit {
                path,
                kind,
                mutation: change(kind, seed, size.min(3)),
            };
            client
                .bucket("map")
                .move_to_end(&key.into(), &mut edit, None)
                .await?;
            client.bucket("map").change_all(key, [edit]).await?;
        }
    }
    client
        .strong("strong")
        .put(key, bytes(seed))
        .timeout(Duration::from_secs(30))
        .await?;
    Ok(())
}

/// Creates the buckets, and writes a small key, one with siblings, and one that never expires.
pub(super) async fn fill(client: &Client) -> anyhow::Result<()> {
    for (kind, name) in Kind::ALL {
        client.create_bucket(name).kind(kind).n(3).await?;
    }
    client.create_bucket("strong").strong().n(3).await?;
    let day = BucketSetting::Ttl(Some(Duration::from_secs(86_400)));
    client
        .create_bucket("sessions")
        .n(2)
        .setting(day)
        .setting(BucketSetting::W(Some(1)))
        .await?;
    client
        .bucket("sessions")
        .put("for ever", "x")
        .no_ttl()
        .await?;
    write(client, "small", 0, 2).await?;
    write(client, "twice", 0, 2).await?;
    write(client, "twice", 1, 2).await
}

/// Adds keys that need several writes, and some that expire.
pub(super) async fn fill_more(client: &Client) -> anyhow::Result<()> {
    write(client, "large", 0, 700).await?;
    write(client, "large", 700, 700).await?;
    client.bucket("sessions").put("for a day", "x").await?;
    let hour = Duration::from_secs(3_600);
    client
        .bucket("set")
        .set("mixed")
        .add("for an hour")
        .ttl(hour)
        .await?;
    client.bucket("set").set("mixed").add("for ever").await?;
    Ok(())
}

pub(super) async fn dump(client: &Client) -> anyhow::Result<Dump> {
    let mut dump = Dump::new();
    let others = [(Kind::Value, "strong"), (Kind::Value, "sessions")];
    for (kind, name) in Kind::ALL.into_iter().chain(others) {
        let details = client.bucket_details(name).await?;
        let properties = &details.properties;
        let w = (name == "sessions").then_some(properties.w);
        dump.insert(
            name.to_owned(),
            vec![format!(
                "{:?}",
                (
                    properties.kind,
                    properties.n,
                    properties.is_strong(),
                    w,
                    details.ttl
                )
            )],
        );
        for key in client.bucket(name).keys().collect().await? {
            let mut pages = client.bucket(name).contents(&key, kind);
            let mut pieces = Vec::new();
            while let Some(page) = pages.next_page().await? {
                for content in page {
                    let Edit {
                        path,
                        kind,
                        mutation,
                    } = content.edit;
                    let field = format!("{path:?} {kind} {}", content.expires_ms.is_some());
                    match mutation {
                        Mutation::Add(all) | Mutation::Insert { items: all, .. } => {
                            pieces.extend(all.iter().map(|piece| format!("{field} {piece:?}")));
                        }
                        other => pieces.push(format!("{field} {other:?}")),
                    }
                }
            }
            if !pieces.is_empty() {
                dump.insert(format!("{name} {key}"), pieces);
            }
        }
    }
    Ok(dump)
}

/// Checks the contents of a cluster, and names the first key that differs.
pub(super) async fn expect(client: &Client, expected: &Dump) -> anyhow::Result<()> {
    let found = dump(client).await?;
    for name in found.keys().chain(expected.keys()) {
        let [found, expected] = [&found, expected].map(|contents| contents.get(name));
        ensure!(
            found == expected,
            "{name}: {:.600}",
            format!("{found:?}") + &format!(" for {expected:?}")
        );
    }
    Ok(())
}
