//! The code of `docs/partition-keys.md`.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use serde::{Deserialize, Serialize};

use starling::PageChange;
use starling::field::Counter;
use starling::prelude::*;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Message {
    text: String,
    replies: Counter,
}

fn message(text: &str) -> Message {
    Message {
        text: text.to_owned(),
        ..Message::default()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    client.create_bucket("channels").kind(Kind::Map).await?;
    let messages = client.documents::<Message>("channels");
    let room = messages.within("acme/general");
    room.delete_all().await?;
    room.batch().create("0001", message("Lunch?")).await?;

    let parent = messages.get(("acme/general", "0001")).await?;
    let mut parent = parent.ok_or("no such message")?;
    parent.replies += 1;
    let reply = message("Yes");
    room.batch().create("0002", reply).save(parent).await?;

    let mut latest = room.scan().reverse().page_size(50).resume("");
    for (key, message) in latest.next_page().await? {
        println!("{key}: {}", message?.text);
    }
    let older: Option<String> = latest.cursor();
    let unread = room.scan().range("0002"..).count(100).await?;
    assert_eq!((older, unread), (None, 1));

    let mut screen = room.newest(50).live().await?;
    for (key, message) in screen.documents()? {
        println!("{key}: {}", message?.text);
    }
    room.batch().create("0003", message("At noon")).await?;
    for change in screen.changes().await? {
        match change {
            PageChange::Inserted(key, message) => println!("{key}: {}", message?.text),
            PageChange::Changed(key, message) => println!("{key} says {}", message?.text),
            PageChange::Removed(key) | PageChange::PushedOut(key) => println!("hide {key}"),
        }
    }

    room.delete_range(.."0003").await?;
    let report = messages.raw().delete_partition_keys("acme/").await?;
    println!("{} deleted, {} kept", report.deleted, report.kept);
    assert_eq!((report.deleted, report.kept), (1, 0));
    Ok(())
}
