//! A feature switch that costs no round trip to read.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use starling::State;
use starling::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    client.create_bucket("switches").kind(Kind::Flag).await?;

    let switches = client.bucket("switches");
    let mut checkout = switches.live("new-checkout").await?;
    switches.flag("new-checkout").enable().await?;
    while checkout.get()? != Some(State::Flag(true)) {
        checkout.changed().await?;
    }

    println!("the new checkout is on");
    client.close().await;
    Ok(())
}
