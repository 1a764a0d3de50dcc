//! A rate limit that takes one round trip for each request.
//!
//! The limit is exact while the key's first owner counts all requests. While callers switch to the
//! next owner, it can be off by the requests in flight. With w below a majority, each side of a
//! network partition allows up to the limit. Regions also allow what is still in transit between
//! them, and each allows the whole limit while their link is down.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::time::Duration;

use starling::KeyExpiry;
use starling::prelude::*;

const LIMIT: i64 = 10;

/// Returns whether a user may make another request in this minute.
async fn allows(limits: &Bucket, user: &str) -> Result<bool, Error> {
    let counted = limits.counter(user).add(1).return_value().await?;
    Ok(counted.count().is_some_and(|count| count <= LIMIT))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;

    let minute = Duration::from_secs(60);
    let limits = client.create_bucket("limits").kind(Kind::Counter);
    limits.key_expiry(KeyExpiry::Fixed).ttl(minute).await?;
    let limits = client.bucket("limits");
    limits.delete("ada").await?;

    let mut passed = 0;
    for _ in 0..25 {
        passed += i64::from(allows(&limits, "ada").await?);
    }
    println!("{passed} of 25 requests have passed");

    assert_eq!(passed, LIMIT);
    client.close().await;
    Ok(())
}
