//! An order that is placed once, however often the program tries.
//!
//! The order gets its number before the first attempt, and every write uses that number as its
//! idempotency key. The cluster recognises the key for 15 minutes. A later call may sell a second
//! item, and a missing order does not prove that nothing was sold.
//!
//! Trigger side effects, such as an e-mail, when `is_new()` returns `Some(true)`. After `None`, the
//! program must check whether they have already happened.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use starling::prelude::*;

/// Places an order. After an error, call it again with the same number.
async fn place(client: &Client, number: &str, item: &str) -> Result<(), Error> {
    let stock = client.bucket("stock").bounded_counter(item);
    stock.spend(1).idempotency_key(number).await?;

    let order = client.bucket("orders").put(number, item);
    let written = order.idempotency_key(number).await?;
    match written.is_new() {
        Some(true) => println!("{number} is placed"),
        Some(false) => println!("{number} was placed before"),
        None => println!("{number} is placed, by this call or an earlier one"),
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    client.create_bucket("orders").await?;
    let stock = client.create_bucket("stock").kind(Kind::BoundedCounter);
    stock.await?;

    // A number, and an item of which there is one, that no earlier run of this program has used.
    let number = client.next_operation().to_string();
    let item = format!("print {number}");
    client.bucket("stock").bounded_counter(&item).add(1).await?;
    for _ in 0..3 {
        place(&client, &number, &item).await?;
    }

    let order = client.bucket("orders").get(&number).await?;
    assert_eq!(order.siblings().len(), 1);
    let second = place(&client, "another order", &item).await;
    let error = second.expect_err("there was one, and it is sold");
    assert!(error.is_sold_out());
    client.close().await;
    Ok(())
}
