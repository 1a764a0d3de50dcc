//! One worker at a time, and a result that a former worker cannot overwrite.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use starling::StrongBucket;
use starling::prelude::*;

/// The fencing token of the last writer, and its text.
type Reports = Typed<(u64, String), starling::MessagePack, StrongBucket>;

/// Stores a report, unless a later holder of the lease has stored one. Returns whether it did.
async fn publish(reports: &Reports, token: u64, text: &str) -> Result<bool, Error> {
    let fenced = |old: Option<(u64, String)>| {
        old.filter(|(newest, _)| *newest > token)
            .unwrap_or_else(|| (token, text.to_owned()))
    };
    Ok(reports.update("report", fenced).await?.value.0 == token)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;

    client.create_bucket("jobs").strong().await?;
    let reports: Reports = client.typed("jobs").strong();
    let mut tokens = Vec::new();
    for worker in ["worker-1", "worker-2"] {
        let lease = reports.raw().lease("report").note(worker).await?;
        let is_done = tokio::select! {
            done = publish(&reports, lease.fencing_token(), worker) => done?,
            () = lease.lost() => false,
        };
        println!("{worker} has published: {is_done}");
        tokens.push(lease.fencing_token());
        lease.release().await?;
    }

    // The first worker wakes up from a long pause, and still believes that it has the lease.
    assert!(!publish(&reports, tokens[0], "stale").await?);
    client.close().await;
    Ok(())
}
