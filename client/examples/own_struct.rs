//! A struct of the program's own as a value, with a function that merges siblings.
//!
//! This `merge` brings back an address that only one sibling has removed. Documents avoid that.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use starling::prelude::*;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct User {
    name: String,
    emails: BTreeSet<String>,
}

/// Merges siblings: keeps the addresses of all, and the name of the last.
fn merge(siblings: Vec<User>) -> User {
    let mut merged = User::default();
    for user in siblings {
        merged.name = user.name;
        merged.emails.extend(user.emails);
    }
    merged
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;

    client.create_bucket("users").await?;
    let users = client.typed::<User>("users");

    let add = |user: Option<User>| {
        let mut user = user.unwrap_or_default();
        user.name = "Ada".to_owned();
        user.emails.insert("ada@example.org".to_owned());
        user
    };
    users.update("ada", merge, add).await?;

    let ada = users.get("ada").await?.merge(merge);
    println!("{ada:?}");

    assert!(ada.is_some_and(|user| user.emails.contains("ada@example.org")));
    client.close().await;
    Ok(())
}
