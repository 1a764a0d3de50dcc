//! A user name that only one account gets.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use starling::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;

    client.create_bucket("names").strong().await?;
    let names = client.strong("names");
    for account in ["account-1", "account-2"] {
        match names.create("ada", account).await {
            Ok(_) => println!("{account} is ada"),
            Err(error) if error.kind() == ErrorKind::NotCurrent => println!("ada is taken"),
            Err(error) => return Err(error.into()),
        }
    }

    assert!(
        names
            .get("ada")
            .await?
            .is_some_and(|found| found.value == "account-1")
    );
    client.close().await;
    Ok(())
}
