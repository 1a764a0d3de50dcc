//! Orders as documents: creating, updating, web forms, listing, and changing the type of a field.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use serde::{Deserialize, Serialize};

use starling::Documents;
use starling::field::{Counter, Flag, List};
use starling::prelude::*;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Order {
    address: String,
    notes: List<String>,
    shipped: Flag,
    views: Counter,
}

/// The next release keeps the address as lines.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct NewOrder {
    address: Vec<String>,
    notes: List<String>,
    shipped: Flag,
    views: Counter,
}

impl Order {
    fn ship(&mut self) -> Result<(), &'static str> {
        if self.address.is_empty() {
            return Err("the order has no address");
        }
        self.shipped.enable();
        Ok(())
    }
}

impl From<Order> for NewOrder {
    fn from(old: Order) -> Self {
        Self {
            address: old.address.lines().map(str::to_owned).collect(),
            notes: old.notes,
            shipped: old.shipped,
            views: old.views,
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    assert_eq!(Documents::<Order>::check(), []);

    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    client.create_bucket("web-orders").kind(Kind::Map).await?;
    let orders = client.documents::<Order>("web-orders");
    orders.delete("17").await?;

    orders.create("17", Order::default()).await?;
    orders.update("17", |order| order.views += 1).await?;
    if let Err(reason) = orders.try_edit("17", |order| order.ship()).await? {
        println!("nothing was saved: {reason}");
    }

    let form_id = fastrand::u128(..).to_string();
    let order = orders.get("17").await?.ok_or("no such order")?;
    let hidden_field = serde_json::to_string(&(&order, order.context()))?;

    // An hour later, in any process:
    let (shown, context): (Order, Context) = serde_json::from_str(&hidden_field)?;
    let mut submitted = shown.clone();
    submitted.address = "1 Rue de Rivoli".into();
    submitted.notes.push("Ring twice".into());
    orders
        .save_changes("17", &shown, &submitted, context)
        .idempotency_key(&form_id)
        .await?;

    let cursor = "";
    let mut listing = orders.list().page_size(20).resume(cursor);
    for (key, order) in listing.next_page().await? {
        let id = key.partition_text().ok_or("the key is not text")?;
        match order {
            Ok(order) => println!("{id}: {}", order.address),
            Err(error) => println!("{id} is unreadable: {error}"),
        }
    }
    println!("the next page: {:?}", listing.cursor());

    let new_orders = client.documents::<NewOrder>("web-orders");
    let mut keys = orders.raw().keys();
    while let Some(key) = keys.try_next().await? {
        let stored = orders.raw().map(&key).read().await?;
        if Documents::<NewOrder>::decode(stored.value()).is_err() {
            let old = Documents::<Order>::decode(stored.value())?;
            let replace = new_orders.replace(&key, NewOrder::from(old));
            match stored.ttl() {
                Some(left) => replace.ttl(left).await?,
                None => replace.no_ttl().await?,
            };
        }
    }
    Ok(())
}
