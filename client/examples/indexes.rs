//! The code of `docs/indexes.md`.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use serde::{Deserialize, Serialize};

use starling::field::Set;
use starling::prelude::*;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Guest {
    emails: Set<String>,
    age: u32,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    client.create_bucket("guests").kind(Kind::Map).await?;
    let guests = client.documents::<Guest>("guests");
    let sign_up = |ada: &mut Guest| {
        ada.emails.insert("ada@example.org".to_owned());
        ada.age = 36;
    };
    guests.edit("ada", sign_up).await?;

    client.create_index("guests", "emails").await?;
    client.create_index("guests", "age").numbers().await?;

    let ada = guests.find("emails").eq("ada@example.org").first().await?;
    let mut adults = guests.find("age").range(18..).r(3);
    while let Some(hit) = adults.try_next().await? {
        let id = hit.key.partition_text().ok_or("the key is not text")?;
        println!("{id} is {}", hit.read.age);
    }
    assert_eq!(ada.map(|hit| hit.read.age), Some(36));
    Ok(())
}
