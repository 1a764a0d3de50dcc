//! A saga: an order takes stock and then money, and gives the stock back if the money is short.
//!
//! Its state is a strong key, and each step has an idempotency key. So any process can continue it
//! after a crash: a step that was done but not yet recorded is sent again, and counts once. That
//! holds within the retry window, 15 minutes by default.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use serde::{Deserialize, Serialize};

use starling::prelude::*;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Step {
    Reserve,
    Charge,
    Restock,
    Done,
    Cancelled,
}

/// Carries out one step, and returns the next.
async fn carry_out(client: &Client, order: &str, step: Step) -> Result<Step, Error> {
    let shop = client.bucket("shop");
    let stock = shop.bounded_counter((order, "stock"));
    let credit = shop.bounded_counter((order, "credit"));
    let (write, next, if_short) = match step {
        Step::Reserve => (stock.spend(1), Step::Charge, Step::Cancelled),
        Step::Charge => (credit.spend(30), Step::Done, Step::Restock),
        Step::Restock => (stock.add(1), Step::Cancelled, Step::Cancelled),
        Step::Done | Step::Cancelled => return Ok(step),
    };
    match write.idempotency_key(&format!("{order} {step:?}")).await {
        Ok(_) => Ok(next),
        Err(error) if error.is_sold_out() => Ok(if_short),
        Err(error) => Err(error),
    }
}

/// Continues a saga from its recorded state to its end.
async fn resume(client: &Client, order: &str) -> Result<Step, Box<dyn std::error::Error>> {
    let sagas = client.typed::<Step>("sagas").strong();
    let lease = sagas.raw().lease(order).await?;
    loop {
        let state = sagas.get(order).await?.ok_or("there is no such order")?;
        let next = carry_out(client, order, state.value).await?;
        if next == state.value {
            lease.release().await?;
            return Ok(next);
        }
        // To show that it does no harm, every step is sent twice, as after a crash at this line.
        carry_out(client, order, state.value).await?;
        sagas.compare_and_set(order, state.version, &next).await?;
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    client.create_bucket("sagas").strong().await?;
    client
        .create_bucket("shop")
        .kind(Kind::BoundedCounter)
        .await?;

    let shop = client.bucket("shop");
    for (credit, end, left) in [(50, Step::Done, 4), (10, Step::Cancelled, 5)] {
        let order = client.next_operation().to_string();
        let stock = shop.bounded_counter((&*order, "stock"));
        stock.add(5).await?;
        shop.bounded_counter((&*order, "credit"))
            .add(credit)
            .await?;

        client
            .typed("sagas")
            .strong()
            .create(&order, &Step::Reserve)
            .await?;
        assert_eq!(resume(&client, &order).await?, end);
        assert_eq!(stock.value().await?.value(), left);
        println!("with a credit of {credit}: {end:?}");
    }
    client.close().await;
    Ok(())
}
