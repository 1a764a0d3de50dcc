//! A cart that is forgotten 30 days after its last change.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::time::Duration;

use starling::KeyExpiry;
use starling::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;

    let month = Duration::from_secs(30 * 24 * 3_600);
    let baskets = client.create_bucket("baskets").kind(Kind::Map);
    baskets.key_expiry(KeyExpiry::Renewed).ttl(month).await?;

    let cart = client.bucket("baskets").map("ada");
    cart.counter("milk").add(2).await?;
    let left = cart.read().await?.ttl();
    println!("the cart is kept for {left:?}");

    assert!(left.is_some_and(|left| left > month / 2));
    client.close().await;
    Ok(())
}
