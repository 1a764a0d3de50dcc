//! The code of `docs/indexes.md`.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use starling::ValueOrder::{Text, Times};
use starling::field::{Set, Whole};
use starling::prelude::*;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Guest {
    emails: Set<String>,
    age: u32,
}

#[derive(Clone, Serialize, Deserialize)]
struct Queue {
    team: Option<String>,
    is_open: bool,
    opened: SystemTime,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Ticket {
    queue: Option<Whole<Queue>>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Message {
    author: String,
    likes: u32,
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

    let adults = guests.find("age").range(18..);
    let at_example = adults.filter("emails").prefix("ada@").page_size(20);
    assert_eq!(at_example.count(100).await?, 1);
    chat(&client).await?;
    Ok(help_desk(&client).await?)
}

async fn help_desk(client: &Client) -> Result<(), Error> {
    client.create_bucket("help-desk").kind(Kind::Map).await?;
    let tickets = client.documents::<Ticket>("help-desk");
    let opened = SystemTime::UNIX_EPOCH;
    let yesterday = opened + Duration::from_secs(60);
    for (id, team) in [("1", Some("billing")), ("2", None)] {
        let queue = Some(Whole(Queue {
            team: team.map(str::to_owned),
            is_open: true,
            opened,
        }));
        tickets
            .edit(id, |ticket| ticket.queue.clone_from(&queue))
            .await?;
    }

    client
        .create_index("help-desk", "queue")
        .named("inbox")
        .member("team", Text)
        .member("is_open", Text)
        .member("opened", Times)
        .await?;

    let inbox = |team: Option<&str>| tickets.find("inbox").eq(team).eq(true);
    let mut newest = inbox(Some("billing")).descending().page_size(20);
    let page = newest.next_page().await?;
    let unassigned = inbox(None).range(..yesterday).count(1000).await?;
    assert_eq!((page.len(), unassigned), (1, 1));
    Ok(())
}

async fn chat(client: &Client) -> Result<(), Error> {
    client.create_bucket("messages").kind(Kind::Map).await?;
    client.create_index("messages", "author").await?;
    let messages = client.documents::<Message>("messages");
    for channel in ["acme/general", "acme/random"] {
        let author = "ada".to_owned();
        let message = Message { author, likes: 12 };
        messages.replace((channel, "0001"), message).await?;
    }

    let channel = messages.within("acme/general");
    let mut by_ada = channel.find("author").eq("ada").descending().page_size(20);
    let newest = by_ada.next_page().await?;

    let likes = client.create_index("messages", "likes").numbers();
    likes.within_partition_key().await?;
    let popular = channel.find("likes").range(10..).count(1000).await?;
    assert_eq!((newest.len(), popular), (1, 1));
    Ok(())
}
