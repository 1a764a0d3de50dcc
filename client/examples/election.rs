//! An election: one instance leads, all can look up which, and the next one takes over.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use starling::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;

    client.create_bucket("roles").strong().await?;
    let roles = client.strong("roles");
    let leader = roles.lease("scheduler").note("10.0.0.1:8080").await?;
    // Another instance stands by. The nodes wake it when its turn comes.
    let standby = tokio::spawn(roles.lease("scheduler").note("10.0.0.2:8080").into_future());

    let found = roles.holder("scheduler").await?.ok_or("nobody leads")?;
    println!("{} leads", found.note);

    leader.release().await?;
    let successor = standby.await??;
    assert!(successor.fencing_token() > found.fencing_token);
    successor.release().await?;
    client.close().await;
    Ok(())
}
