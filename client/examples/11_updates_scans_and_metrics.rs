//! Updates that count once, scans of every kind, borrowed data, operations in their own tasks, and
//! a hook for metrics.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;

use starling::prelude::*;
use starling::{Observation, Observer};

/// Counts the requests of all operations.
#[derive(Clone, Default)]
struct Requests(Arc<AtomicU64>);

impl Observer for Requests {
    fn operation_ended(&self, operation: &Observation<'_>) {
        let attempts = operation.attempts.into();
        self.0.fetch_add(attempts, Ordering::Relaxed);
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let requests = Requests::default();
    let builder = Client::builder_of_url(&std::env::var("STARLING_URL")?)?;
    let client = builder.observer(requests.clone()).connect().await?;
    update(&client).await?;
    scan(&client).await?;
    scan_each_kind(&client).await?;
    together(&client).await?;
    println!("that took {} requests", requests.0.load(Ordering::Relaxed));
    client.close().await;
    Ok(())
}

/// Merges numbers that two clients have written concurrently. Reads and updates take the same
/// function.
fn largest(siblings: Vec<u64>) -> u64 {
    siblings.into_iter().max().unwrap_or_default()
}

/// Sells a book once, although the order is sent twice.
async fn update(client: &Client) -> Result<(), Error> {
    client.create_bucket("example-sold").await?;
    let sold = client.typed::<u64>("example-sold");
    let before = sold.get("book").await?.merge(largest).unwrap_or_default();
    // An operation id that no earlier run of this program has used.
    let order = client.next_operation();
    for attempt in 1..=2 {
        let update = sold
            .update("book", largest, |sold| sold.unwrap_or_default() + 1)
            .operation_id(order)
            .w(2)
            .ttl(Duration::from_secs(3_600))
            .timeout(Duration::from_secs(30));
        let (sold, written) = update.await?;
        let is_repeated = written.is_repeated();
        println!("attempt {attempt}: {sold} sold, repeated = {is_repeated}");
        assert_eq!(is_repeated, attempt == 2);
    }
    // `?` converts siblings to the same error type as everything else.
    let now = sold.get("book").await?.into_single()?;
    assert_eq!(now, Some(before + 1));
    Ok(())
}

/// Reads the latest rows with a partition key in one request.
async fn scan(client: &Client) -> Result<(), Error> {
    client.create_bucket("example-log").await?;
    let log = client.bucket("example-log");
    for minute in 0..20 {
        let key = format!("{minute:02}");
        let text = format!("line {minute}\n");
        let seen = log.get(("app", &key)).await?;
        // Values, elements and contents of registers can be borrowed: `&str`, `&String`, `&[u8]`.
        let put = log.put(("app", &key), text.trim_end());
        put.context(seen.context()).await?;
    }
    let latest = log.scan("app").reverse().limit(10).collect().await?;
    assert_eq!(latest.len(), 10);
    println!("the latest line is {}", latest[0].key);
    Ok(())
}

/// Scans counters, registers and sets. All other kinds can be scanned in the same way.
async fn scan_each_kind(client: &Client) -> Result<(), Error> {
    let bucket = async |name: &str, kind| {
        client.create_bucket(name).kind(kind).await?;
        Ok::<_, Error>(client.bucket(name))
    };
    let visits = bucket("example-visits-by-day", Kind::Counter).await?;
    visits.counter(("/home", "monday")).add(3).await?;
    let mut days = visits.scan_counters("/home");
    while let Some(day) = days.try_next().await? {
        println!("{}: {} visits", day.key, day.read.value());
    }

    let titles = bucket("example-titles", Kind::Register).await?;
    titles.register(("book", "en")).set("Sketch").await?;
    let titles = titles.scan_registers("book").collect().await?;
    assert_eq!(titles[0].read.value().as_deref(), Some(&b"Sketch"[..]));

    let tags = bucket("example-tags-by-day", Kind::Set).await?;
    let names: Vec<String> = vec!["kv".to_owned(), "rust".to_owned()];
    tags.set(("post", "1")).add_all(&names).await?;
    let tags = tags.scan_sets("post").collect().await?;
    assert!(tags[0].read.contains(&names[0]));
    Ok(())
}

/// Runs operations as futures: several at once, and one in its own task.
async fn together(client: &Client) -> Result<(), Box<dyn std::error::Error>> {
    let log = client.bucket("example-log");
    let reads = (0..5).map(|minute| log.get(("app", format!("{minute:02}"))).into_future());
    let reads = join_all(reads).await.into_iter();
    let reads = reads.collect::<Result<Vec<_>, Error>>()?;
    println!("read {} lines at once", reads.len());

    let seen = log.get("last").await?;
    let put = log.put("last", "done").context(seen.context());
    tokio::spawn(put.into_future()).await??;
    Ok(())
}
