//! The buckets and files that the cases read. All values are random. The cases write to other
//! buckets or keys, so that each round reads the same amount.

use std::fs;
use std::path::Path;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};

use starling::{Client, Key, Kind};

/// The keys of the buckets `values` and `orders`.
pub const KEYS: usize = 10_000;
/// The elements of a large collection, and of a small one.
pub const LARGE: usize = 5_000;
pub const SMALL: usize = 20;
/// The keys under the partition key `long`.
pub const LONG_PARTITION: usize = 2_000;
/// The keys of the strong bucket `names`.
pub const STRONG_KEYS: usize = 1_000;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Order {
    pub number: String,
    /// One of [`CITIES`].
    pub city: String,
    pub address: String,
    pub cents: u64,
    pub note: String,
}

impl Order {
    pub fn new(number: usize) -> Self {
        Self {
            number: key(number),
            city: city(number),
            address: text(40),
            cents: fastrand::u64(..100_000),
            note: text(60),
        }
    }
}

pub fn key(number: usize) -> String {
    format!("key-{number:07}")
}

/// Returns one of the first `count` keys.
pub fn any_key(count: usize) -> String {
    key(fastrand::usize(..count))
}

pub fn city(number: usize) -> String {
    format!("city-{}", number % CITIES)
}

pub fn text(length: usize) -> String {
    std::iter::repeat_with(fastrand::alphanumeric)
        .take(length)
        .collect()
}

pub async fn create(client: &Client, directory: &Path) -> anyhow::Result<()> {
    for (name, kind) in BUCKETS {
        client.create_bucket(name).kind(kind).await?;
    }
    for name in ["names", "new-names"] {
        client.create_bucket(name).strong().await?;
    }
    for (bucket, field) in [("orders", "number"), ("orders", "city"), ("chats", "city")] {
        client.create_index(bucket, field).await?;
    }
    let (values, series) = (client.bucket("values"), client.bucket("series"));
    let (orders, chats) = (client.documents("orders"), client.documents("chats"));
    fill(KEYS, |at| values.put(key(at), text(100))).await?;
    fill(KEYS, |at| orders.create(key(at), Order::new(at))).await?;
    fill(STRONG_KEYS, |at| {
        client.strong("names").put(key(at), text(100))
    })
    .await?;
    for (name, count) in [("short", 3), ("long", LONG_PARTITION)] {
        let key = |at| Key::new(name, key(at));
        fill(count, |at| series.put(key(at), text(100))).await?;
        fill(count, |at| chats.create(key(at), Order::new(at))).await?;
    }
    for (name, count) in [("small", SMALL), ("large", LARGE)] {
        let set = client.bucket("sets").set(name);
        let list = client.bucket("lists").list(name);
        let map = client.bucket("maps").map(name);
        fill(count, |at| set.add(key(at))).await?;
        fill(count, |_| list.push_back(text(20))).await?;
        fill(count, |at| map.register(key(at)).set(text(20))).await?;
    }
    let record = |at| format!("{{\"k\":\"{}\",\"v\":\"{}\"}}\n", key(at), text(100));
    let records = String::from_iter((0..KEYS).map(record));
    Ok(fs::write(directory.join("values.jsonl"), records)?)
}

/// Runs the writes with the numbers below `count`.
pub async fn fill<T, E: Into<anyhow::Error>, F: IntoFuture<Output = Result<T, E>>>(
    count: usize,
    write: impl Fn(usize) -> F,
) -> anyhow::Result<()> {
    let writes = stream::iter(0..count).map(|number| write(number).into_future());
    let results = writes.buffer_unordered(32).map_err(Into::into);
    results.try_for_each(async |_| Ok(())).await
}

const CITIES: usize = 50;
const BUCKETS: [(&str, Kind); 14] = [
    ("values", Kind::Value),
    ("series", Kind::Value),
    ("new-values", Kind::Value),
    ("orders", Kind::Map),
    ("chats", Kind::Map),
    ("new-orders", Kind::Map),
    ("records", Kind::Map),
    ("json", Kind::Value),
    ("maps", Kind::Map),
    ("sets", Kind::Set),
    ("lists", Kind::List),
    ("counters", Kind::Counter),
    ("stock", Kind::BoundedCounter),
    ("sketches", Kind::Sketch),
];
