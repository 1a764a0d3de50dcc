//! A cart with quantities, which several devices may change at the same time.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use starling::prelude::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;

    client.create_bucket("carts").kind(Kind::Map).await?;
    let cart = client.bucket("carts").map("ada");
    cart.clear().await?;

    cart.counter("milk").add(2).await?;
    cart.update(|items| {
        items.counter("milk").add(1);
        items.counter("bread").add(1);
    })
    .await?;
    cart.remove("bread").await?;

    let items = cart.read().await?.into_value();
    for (item, _, _) in items.iter() {
        let count = items.counter(item);
        println!("{count} {}", String::from_utf8_lossy(item));
    }

    assert_eq!((items.len(), items.counter("milk")), (1, 3));

    let ordered = loop {
        let read = cart.read().await?;
        match cart.clear().context(read.context()).await {
            Ok(_) => break read.into_value(),
            Err(error)
                if error.kind() == ErrorKind::NotCurrent
                    && error.outcome() == Outcome::NotApplied => {}
            Err(error) => return Err(error.into()),
        }
    };

    assert_eq!(ordered, items);
    client.close().await;
    Ok(())
}
