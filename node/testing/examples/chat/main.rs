//! A small team chat for the terminal. Each channel is one partition key, such as `acme/general`.
//!
//! ```console
//! $ export STARLING_URL=...
//! $ chat() { cargo run -q -p starling-testing --example chat -- "$@"; }
//! $ chat follow acme/general &
//! $ chat post acme/general ada 'Lunch?'
//! $ chat reply acme/general ID eve 'Yes'
//! $ chat history acme/general [CURSOR]
//! $ chat unread acme/general eve
//! $ chat mark-read acme/general eve ID
//! $ chat search acme/general ada
//! $ chat delete-tenant acme
//! ```
//!
//! | screen | requests |
//! |---|---|
//! | a post | one write |
//! | a reply | one read, and one write for both messages |
//! | a page of the history | one scan |
//! | the unread count of a channel | one read, and one scan that counts |
//! | marking a channel as read | one write |
//! | a search by author | one find, and one read of all hits |
//! | opening the live screen | one poll and one scan |
//! | a burst of changes on that screen | the same, and one more scan once the channel is quiet |
//!
//! Only its tests need `starling-testing`.

#![expect(clippy::print_stdout, reason = "the terminal is the screen")]

mod chat;
#[cfg(test)]
mod tests;

use chat::{Chat, Listed, Result};
use starling::{Client, PageChange};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let client = Client::connect_url(&std::env::var("STARLING_URL")?).await?;
    let chat = Chat::open(&client).await?;
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["post", channel, author, text] => println!("{}", chat.post(channel, author, text).await?),
        ["reply", channel, parent, author, text] => {
            println!("{}", chat.reply(channel, parent, author, text).await?);
        }
        ["history", channel] => show_history(&chat, channel, "").await?,
        ["history", channel, cursor] => show_history(&chat, channel, cursor).await?,
        ["unread", channel, user] => println!("{}", chat.unread(channel, user).await?),
        ["mark-read", channel, user, id] => chat.mark_read(channel, user, id).await?,
        ["search", channel, author] => chat.search(channel, author).await?.iter().for_each(show),
        ["follow", channel] => follow(&chat, channel).await?,
        ["delete-tenant", tenant] => println!("{} deleted", chat.delete_tenant(tenant).await?),
        _ => return Err(USAGE.into()),
    }
    Ok(())
}

async fn show_history(chat: &Chat, channel: &str, cursor: &str) -> Result<()> {
    let (messages, older) = chat.history(channel, cursor).await?;
    messages.iter().for_each(show);
    if let Some(cursor) = older {
        println!("older messages: history {channel} {cursor}");
    }
    Ok(())
}

async fn follow(chat: &Chat, channel: &str) -> Result<()> {
    let mut screen = chat.screen(channel).await?;
    loop {
        // A terminal has its newest line at the bottom.
        for change in screen.changes().await?.into_iter().rev() {
            match change {
                PageChange::Inserted(key, message) | PageChange::Changed(key, message) => {
                    show(&(key, message));
                }
                PageChange::Removed(key) => println!("{key} was deleted"),
                PageChange::PushedOut(_) => {}
            }
        }
    }
}

/// An unreadable message does not hide the others.
fn show((key, message): &Listed) {
    let id = key.sort_text().unwrap_or_default();
    match message {
        // The quotes escape control characters, with which an author could take over the terminal.
        Ok(message) => println!("{id:?} {:?} ({} replies)", message.text, message.replies),
        Err(error) => println!("{id:?} is unreadable: {error}"),
    }
}

const USAGE: &str = "usage: post CHANNEL AUTHOR TEXT | reply CHANNEL ID AUTHOR TEXT | history \
    CHANNEL [CURSOR] | unread CHANNEL USER | mark-read CHANNEL USER ID | search CHANNEL AUTHOR | \
    follow CHANNEL | delete-tenant TENANT";
