//! The program of the README. A test checks that the text is the same.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    use starling::prelude::*;

    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    client.create_bucket("carts").kind(Kind::Map).await?;

    // If a phone and a laptop add milk at the same time, both additions count.
    let cart = client.bucket("carts").map("ada");
    cart.counter("milk").add(2).await?;
    let items = cart.read().await?.into_value();
    println!("{} milk", items.counter("milk"));
    Ok(())
}
