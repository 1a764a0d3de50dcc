//! The client in a service: shared by all tasks, with a profile, deadlines and traces.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::time::Duration;

use futures_util::future::join_all;
use tracing_subscriber::fmt::format::FmtSpan;

use starling::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = std::env::var("STARLING_URL")?;
    let profile = Profile::new()
        .timeout(Duration::from_secs(10))
        .queue_timeout(Duration::from_secs(30))
        .explicit_blind_puts();
    let client = Client::builder_of_url(&url)?
        .default_profile(profile)
        .connect()
        .await?;
    client.create_bucket("visits").kind(Kind::Counter).await?;
    tokio::spawn(count_many(client.clone())).await??;

    tracing_subscriber::fmt()
        .with_env_filter("starling::operation=debug")
        .with_span_events(FmtSpan::CLOSE)
        .init();
    count_in_time(&client).await?;
    client.close().await;
    Ok(())
}

/// Starts more operations than a node gets at a time. The others wait in the client.
async fn count_many(client: Client) -> Result<(), Error> {
    let visits = client.bucket("visits");
    let adds = (0..1_000).map(|page| visits.counter(format!("/{page}")).add(1).into_future());
    for written in join_all(adds).await {
        written?;
    }
    Ok(())
}

/// Overrides the profile for one operation, and cancels another if it is slow.
async fn count_in_time(client: &Client) -> Result<(), Error> {
    let home = client.bucket("visits").counter("/home");
    home.add(1).w(3).timeout(Duration::from_secs(30)).await?;

    let id = client.next_operation();
    let add = home.add(1).operation_id(id).into_future();
    let limit = Duration::from_millis(500);
    match tokio::time::timeout(limit, add).await {
        Ok(written) => written?,
        // The cancelled write may have been applied. With the same id, it counts once.
        Err(_elapsed) => home.add(1).operation_id(id).tried_before(limit).await?,
    };
    println!("{} visits", home.read().await?.value());
    Ok(())
}
