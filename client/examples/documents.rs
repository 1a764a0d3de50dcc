//! The code of `docs/documents.md`.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use starling::field::{Counter, Set};
use starling::prelude::*;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Customer {
    name: String,
    emails: Set<String>,
    cart: BTreeMap<String, Counter>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    client
        .create_bucket("customers")
        .documents::<Customer>()
        .await?;
    let customers = client.documents::<Customer>("customers");
    let add_milk = |ada: &mut Customer| *ada.cart.entry("milk".into()).or_default() += 2;
    customers.edit("ada", add_milk).w(3).await?;

    if let Some(mut ada) = customers.get("ada").r(1).await? {
        ada.emails.remove("old@example.org");
        ada.save().await?;
    }

    if let Err(error) = customers.edit("ada", add_milk).await {
        customers.resend(&error).ok_or(error)?.await?;
    }
    let ada = customers.at("ada");
    ada.map("cart").counter("tea").add(1).await?;
    ada.set("emails").add("ada@example.org").await?;

    let order = customers.edit("ada", add_milk).idempotency_key("order-42");
    if order.report_repetition().await?.is_repeated == Some(true) {
        println!("this order was placed before");
    }
    let ada = customers.get_or_default("ada").await?;
    println!("{:?}", ada.cart);
    Ok(())
}
