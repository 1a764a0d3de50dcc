//! A second bucket that lists users by e-mail address, kept up to date by a watch.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use serde::{Deserialize, Serialize};

use starling::Event;
use starling::prelude::*;

#[derive(Serialize, Deserialize)]
struct User {
    email: String,
}

/// Brings the index up to date. A service would loop for ever.
async fn follow(client: &Client) -> Result<(), Error> {
    let users = client.typed::<User>("accounts");
    let mut watch = users
        .watch()
        .checkpoints(&client.bucket("cursors"), "by-email");
    while let Some(changes) = watch.try_next().await? {
        let partition = changes.partition().to_string();
        for event in changes.into_events() {
            match event {
                Event::Changed { key, value, .. } => {
                    index(client, &partition, &key.partition, value).await?;
                }
                Event::Removed { key } => {
                    index(client, &partition, &key.partition, Vec::new()).await?;
                }
                Event::Reset => {
                    let mut indexed = client.bucket("indexed").scan_sets(&partition);
                    while let Some(user) = indexed.try_next().await? {
                        index(client, &partition, &user.key.sort, Vec::new()).await?;
                    }
                }
                Event::Unreadable { error, .. } => return Err(error),
                _ => {}
            }
        }
        if watch.is_caught_up() {
            break;
        }
    }
    watch.finish().await
}

/// Lists a user under the addresses of these siblings, and under no others. `indexed` remembers the
/// addresses first and forgets them last, so a crash at any point leaves no entry behind.
async fn index(
    client: &Client,
    partition: &str,
    id: &[u8],
    siblings: Vec<User>,
) -> Result<(), Error> {
    let by_email = client.bucket("by-email");
    let indexed = client.bucket("indexed").set((partition, id));
    let old = indexed.members().await?;
    for User { email } in &siblings {
        indexed.add(email).await?;
        by_email.set(email).add(id).await?;
    }
    for email in old.elements() {
        if siblings.iter().all(|user| user.email.as_bytes() != email) {
            let users = by_email.set(email.clone());
            users
                .remove(id)
                .context(users.members().await?.context())
                .await?;
            indexed.remove(email.clone()).context(old.context()).await?;
        }
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    client
        .create_bucket("accounts")
        .kind(Kind::Register)
        .await?;
    client.create_bucket("cursors").kind(Kind::Register).await?;
    for name in ["by-email", "indexed"] {
        client.create_bucket(name).kind(Kind::Set).await?;
    }

    let ada = client.bucket("accounts").register("ada").typed::<User>();
    let addresses = ["ada@example.org", "lovelace@example.org"];
    for email in addresses {
        ada.set(&User {
            email: email.to_owned(),
        })
        .w(3)
        .await?;
        follow(&client).await?;
        for address in addresses {
            let has_ada = client
                .bucket("by-email")
                .set(address)
                .contains("ada")
                .await?;
            assert_eq!(has_ada, address == email);
        }
        println!("{email} finds ada");
    }
    client.close().await;
    Ok(())
}
