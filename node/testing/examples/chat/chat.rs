//! The data of the chat, and a method for each screen.
//!
//! ```text
//!   bucket          partition key    sort key             content
//!   chat-messages   tenant/channel   microseconds-author  a `Message`
//!   chat-markers    tenant/channel   user                 the time of the last message read
//! ```
//!
//! The clocks of the authors order the messages. A message from a slow clock can land before a
//! marker, and then does not count as unread.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use starling::field::Counter;
use starling::{Bucket, Client, Document, Documents, Error, Key, Kind, LivePage};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Message {
    pub(super) author: String,
    pub(super) text: String,
    /// The id of the message that this one answers.
    pub(super) parent: Option<String>,
    pub(super) replies: Counter,
}

/// A message with its key, or the reason why it is unreadable.
pub(super) type Listed = (Key, std::result::Result<Document<Message>, Error>);
pub(super) type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

pub(super) struct Chat {
    messages: Documents<Message>,
    markers: Bucket,
}

impl Chat {
    pub(super) async fn open(client: &Client) -> Result<Self> {
        client
            .create_bucket(MESSAGES)
            .documents::<Message>()
            .await?;
        client.create_index(MESSAGES, "author").await?;
        // A maximum never moves back, so a device that lags cannot make messages unread again.
        client.create_bucket(MARKERS).kind(Kind::Max).await?;
        Ok(Self {
            messages: client.documents(MESSAGES),
            markers: client.bucket(MARKERS),
        })
    }

    /// Returns the id of the new message.
    pub(super) async fn post(&self, channel: &str, author: &str, text: &str) -> Result<String> {
        let (id, message) = compose(author, text)?;
        self.messages.create((channel, &id), message).await?;
        Ok(id)
    }

    /// Stores a reply and counts it at its parent, both or neither. Returns the id of the reply.
    pub(super) async fn reply(
        &self,
        channel: &str,
        parent_id: &str,
        author: &str,
        text: &str,
    ) -> Result<String> {
        let parent = self.messages.get((channel, parent_id)).await?;
        let mut parent = parent.ok_or("the channel has no such message; nothing was posted")?;
        parent.replies += 1;
        let (id, mut reply) = compose(author, text)?;
        reply.parent = Some(parent_id.to_owned());
        let room = self.messages.within(channel);
        room.batch().create(&id, reply).save(parent).await?;
        Ok(id)
    }

    /// Returns a page of messages, newest first, and the cursor of the older ones. The cursor of
    /// the first page is empty.
    pub(super) async fn history(
        &self,
        channel: &str,
        cursor: &str,
    ) -> Result<(Vec<Listed>, Option<String>)> {
        let scan = self.messages.within(channel).scan().reverse();
        let mut scan = scan.page_size(PAGE).resume(cursor);
        Ok((scan.next_page().await?, scan.cursor()))
    }

    pub(super) async fn mark_read(&self, channel: &str, user: &str, id: &str) -> Result<()> {
        let (time, _author) = id
            .split_once('-')
            .ok_or("that is not the id of a message")?;
        let marker = self.markers.max((channel, user));
        marker.offer(time.parse()?).await?;
        Ok(())
    }

    /// Counts the messages after the user's marker, up to a hundred. No post has to update a
    /// counter for each member.
    pub(super) async fn unread(&self, channel: &str, user: &str) -> Result<u32> {
        let marker = self.markers.max((channel, user)).read().await?;
        let first = id_prefix(marker.value().map_or(0, |time| time.saturating_add(1)));
        let unread = self.messages.within(channel).scan().range(first..);
        Ok(unread.count(100).await?)
    }

    /// Returns the newest messages of an author.
    pub(super) async fn search(&self, channel: &str, author: &str) -> Result<Vec<Listed>> {
        let found = self.messages.within(channel).find("author").eq(author);
        Ok(found.descending().page_size(PAGE).next_page().await?)
    }

    pub(super) async fn screen(&self, channel: &str) -> Result<LivePage<Message>> {
        Ok(self.messages.within(channel).newest(PAGE).live().await?)
    }

    /// Deletes the messages and markers of all channels of a tenant. Returns how many keys that
    /// were. Lock the tenant's users out first: a later post would survive.
    pub(super) async fn delete_tenant(&self, tenant: &str) -> Result<u64> {
        // Without the slash, the prefix would also match the tenant `acme-labs`.
        let prefix = format!("{tenant}/");
        let mut deleted = 0;
        for bucket in [self.messages.raw(), &self.markers] {
            let report = bucket.delete_partition_keys(&prefix).await?;
            if report.kept > 0 {
                return Err("keys that changed meanwhile were kept: repeat the deletion".into());
            }
            deleted += report.deleted;
        }
        Ok(deleted)
    }
}

/// Returns a message with its id. The author's name separates posts of the same microsecond.
fn compose(author: &str, text: &str) -> Result<(String, Message)> {
    let time = SystemTime::UNIX_EPOCH.elapsed()?.as_micros().try_into()?;
    let message = Message {
        author: author.to_owned(),
        text: text.to_owned(),
        ..Message::default()
    };
    Ok((format!("{}-{author}", id_prefix(time)), message))
}

/// Sort keys compare as bytes, so all times have the same width.
fn id_prefix(microseconds: i64) -> String {
    format!("{microseconds:019}")
}

pub(super) const MESSAGES: &str = "chat-messages";
const MARKERS: &str = "chat-markers";
const PAGE: u32 = 20;
