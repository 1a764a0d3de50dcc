//! The program of the README. A test checks that the text is the same.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    use starling::field::{Counter, Set};
    use starling::prelude::*;

    #[derive(Default, serde::Serialize, serde::Deserialize)]
    #[serde(default)]
    struct Customer {
        name: String,
        emails: Set<String>,
        visits: Counter,
    }

    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    client
        .create_bucket("customers")
        .documents::<Customer>()
        .await?;
    client.create_index("customers", "name").await?;
    let customers = client.documents::<Customer>("customers");

    // If another writer comes first, the closure runs again.
    customers.edit("ada", |ada| ada.name = "Ada".into()).await?;
    // Additions need no read, and merge even across a network partition: every visit counts.
    customers.at("ada").counter("visits").add(1).await?;
    // Each request can choose its quorum. By default, a read sees every acknowledged write.
    let ada = customers.get_or_default("ada").await?;
    println!("{} visits", ada.visits);
    // An index finds documents by a field, as consistently as a read.
    let found = customers.find("name").eq("Ada").collect().await?;
    println!("{} named Ada", found.len());
    Ok(())
}
