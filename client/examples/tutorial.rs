//! The program of `docs/tutorial.md`. A test checks that the text is the same from `use` on.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use starling::field::{Counter, Set};
use starling::prelude::*;

#[derive(Default, serde::Serialize, serde::Deserialize)]
#[serde(default)]
struct Customer {
    name: String,
    emails: Set<String>,
    visits: Counter,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    client
        .create_bucket("customers")
        .documents::<Customer>()
        .await?;
    let customers = client.documents::<Customer>("customers");

    // Two devices read the same customer, and neither sees the other's changes.
    let mut phone = customers.get_or_default("eve").await?;
    let mut laptop = customers.get_or_default("eve").await?;
    phone.name = "Eve".into();
    phone.visits += 2;
    laptop.visits += 3;
    phone.save().await?;
    laptop.save().await?;

    let eve = customers.get_or_default("eve").await?;
    println!("{}: {} visits", eve.name, eve.visits);
    Ok(())
}
