//! Who is online: elements that expire unless they are renewed.
//!
//! To show the list as it changes, watch the key. A watch also reports the entries that expire.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::time::Duration;

use starling::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;

    client.create_bucket("online").kind(Kind::Set).await?;
    let lobby = client.bucket("online").set("lobby");

    // Repeat this every 20 seconds while the user is connected.
    lobby.add("ada").ttl(Duration::from_secs(60)).await?;

    println!("{} users are online", lobby.members().await?.len());

    // When the user leaves. Without it, the entry expires.
    lobby.remove("ada").await?;

    assert!(!lobby.contains("ada").await?);
    client.close().await;
    Ok(())
}
