//! A login that ends half an hour after its last use, or with a logout.
//!
//! `extend` writes no value, so it cannot undo a concurrent logout. Use a new token for each login.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::time::Duration;

use starling::KeyExpiry;
use starling::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    let token = "3f9a"; // In a real program, 128 random bits.

    let idle = Duration::from_secs(30 * 60);
    let logins = client.create_bucket("logins").kind(Kind::Register);
    logins.key_expiry(KeyExpiry::Fixed).ttl(idle).await?;
    let logins = client.bucket("logins");

    // At the login:
    logins.register(token).set("ada").await?;

    // With each request:
    let used = logins.extend(token, idle).await?;
    if used.exists() == Some(true) {
        println!("logged in for another {:?}", used.ttl());
    }

    // At the logout:
    logins.delete(token).await?;

    assert_eq!(used.exists(), Some(true));
    assert_eq!(logins.extend(token, idle).await?.exists(), Some(false));
    client.close().await;
    Ok(())
}
