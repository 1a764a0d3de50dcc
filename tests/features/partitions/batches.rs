//! Atomic batches of documents.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use starling::field::{Counter, Set};
use starling::{
    Client, Document, DocumentBatch, Documents, Error, ErrorKind, Key, KeyExpiry, Kind, Outcome,
    Profile, Quota, Right, Within,
};
use starling_tests::access::{connect, denial, everywhere};
use starling_tests::cluster::{Cluster, Options, Signal, until};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Message {
    author: String,
    replies: Counter,
    views: BTreeMap<String, Counter>,
    polls: Vec<Counter>,
    reactions: BTreeMap<String, Set<String>>,
}

/// One partition key.
struct Room {
    name: &'static str,
    messages: Documents<Message>,
    within: Within<Message>,
}

impl Room {
    /// Returns a room with the messages `a`, `b` and `c`.
    async fn new(client: &Client, name: &'static str) -> anyhow::Result<Self> {
        let room = Self::of(client, name);
        let batch = room.batch().create("a", by("ada")).create("b", by("bob"));
        batch.create("c", by("cy")).w(3).await?;
        Ok(room)
    }

    fn of(client: &Client, name: &'static str) -> Self {
        let messages = client.documents(BUCKET);
        Self {
            name,
            within: messages.within(name),
            messages,
        }
    }

    fn key(&self, sort: &str) -> Key {
        Key::new(self.name, sort)
    }

    fn batch(&self) -> DocumentBatch<Message> {
        self.within.batch()
    }

    async fn get(&self, sort: &str) -> anyhow::Result<Document<Message>> {
        let message = self.messages.get(self.key(sort)).await?;
        message.with_context(|| format!("{sort} is missing"))
    }

    /// Returns the batch that posts a reply to `a`.
    async fn reply(&self, sort: &str) -> anyhow::Result<DocumentBatch<Message>> {
        let mut parent = self.get("a").await?;
        parent.replies += 1;
        Ok(self.batch().create(sort, by("eve")).save(parent))
    }

    async fn contents(&self) -> anyhow::Result<Vec<(Key, Message)>> {
        let all = self.within.scan().collect().await?.into_iter();
        Ok(all.map(|it| (it.key, it.read.into_value())).collect())
    }

    async fn authors(&self) -> anyhow::Result<Vec<String>> {
        let all = self.contents().await?.into_iter();
        Ok(all.map(|(_, message)| message.author).collect())
    }

    /// Checks that a batch is refused because of one key, and changes nothing.
    async fn refuses(
        &self,
        batch: DocumentBatch<Message>,
        kind: ErrorKind,
        key: Key,
    ) -> anyhow::Result<()> {
        let before = self.contents().await?;
        let error = batch.await.err().context("the batch was applied")?;
        let found = (error.kind(), error.outcome(), error.key());
        ensure!(found == (kind, Outcome::NotApplied, Some(&key)), "{error}");
        ensure!(error.to_string().contains(&key.to_string()), "{error}");
        ensure!(self.contents().await? == before);
        Ok(())
    }
}

fn by(author: &str) -> Message {
    Message {
        author: author.to_owned(),
        ..Message::default()
    }
}

async fn start() -> anyhow::Result<(Cluster, Client)> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    let bucket = client.create_bucket(BUCKET).kind(Kind::Map);
    bucket.key_expiry(KeyExpiry::Fixed).await?;
    Ok((cluster, client))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_applies_entirely_or_names_the_key_that_refuses_it() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    client.create_index(BUCKET, "author").await?;
    check_changes(&Room::new(&client, "changes").await?).await?;
    check_conditions(&Room::new(&client, "conditions").await?).await?;
    check_guards(&Room::new(&client, "guards").await?).await?;
    check_bad_batches(&client).await?;
    check_expiry(&Room::new(&client, "expiry").await?).await?;
    check_last_reaction(&Room::new(&client, "reactions").await?).await?;
    check_unread_suspects(&cluster, &client).await?;
    check_rights(&cluster, &client).await?;
    cluster.finish()
}

async fn check_changes(room: &Room) -> anyhow::Result<()> {
    let raw = room.messages.raw().map(room.key("b"));
    raw.register("unknown").set("1").await?;
    let (batch, replaced) = (room.reply("d").await?, room.get("b").await?);
    // A save merges with the edits of others.
    room.reply("e").await?.await?;
    let batch = batch.replace(replaced, by("eve")).delete("c");
    let written = batch.delete("never stored").await?;
    ensure!(written.contexts().count() == 5);
    ensure!(room.authors().await? == ["ada", "eve", "eve", "eve"]);
    ensure!(room.get("a").await?.replies == 2);
    ensure!(raw.register("unknown").read().await?.value().is_none());
    for (author, count) in [("eve", 3), ("bob", 0), ("cy", 0)] {
        ensure!(room.within.find("author").eq(author).count(10).await? == count);
    }

    let (moved, unchanged) = (room.get("a").await?, room.get("b").await?);
    let missing = room.messages.get_or_default(room.key("f")).await?;
    let batch = room
        .batch()
        .create("z", &*moved)
        .delete_if_unchanged(&moved);
    let batch = batch.save_if_unchanged(unchanged);
    batch.replace(missing, by("fay")).await?;
    ensure!(room.authors().await? == ["eve", "eve", "eve", "fay", "ada"]);
    Ok(())
}

async fn check_conditions(room: &Room) -> anyhow::Result<()> {
    let exists = ErrorKind::AlreadyExists;
    room.refuses(room.reply("b").await?, exists, room.key("b"))
        .await?;
    // Several changes can have the cause, so the client has to read.
    let busy = async || {
        let batch = room.reply("new").await?.create("0", by("eve"));
        anyhow::Ok(batch.replace(room.get("c").await?, by("eve")).delete("x"))
    };
    room.refuses(busy().await?.create("b", by("eve")), exists, room.key("b"))
        .await?;

    let read = async || room.get("b").await;
    let stale = [
        busy().await?.replace(read().await?, by("eve")),
        busy().await?.save_if_unchanged(read().await?),
        busy().await?.delete_if_unchanged(&read().await?),
    ];
    let orphans = [
        room.batch().create("new", by("eve")).save(read().await?),
        busy().await?.save(read().await?),
    ];
    let update = room.messages.update(room.key("b"), |it| it.replies += 1);
    update.await?;
    for batch in stale {
        room.refuses(batch, ErrorKind::NotCurrent, room.key("b"))
            .await?;
    }
    room.messages.delete(room.key("b")).await?;
    for batch in orphans {
        room.refuses(batch, ErrorKind::NotFound, room.key("b"))
            .await?;
    }
    Ok(())
}

/// A save neither removes nor overwrites a counter that has changed.
async fn check_guards(room: &Room) -> anyhow::Result<()> {
    let count = |message: &mut Message| {
        *message.views.entry("web".to_owned()).or_default() += 1;
        message.polls.push(Counter(1));
    };
    room.messages.update(room.key("b"), count).await?;
    let (mut removes, mut overwrites) = (room.get("b").await?, room.get("b").await?);
    removes.views.clear();
    overwrites.polls.clear();
    room.messages.update(room.key("b"), count).await?;
    for message in [removes, overwrites] {
        let batch = room.reply("d").await?.save(message);
        room.refuses(batch, ErrorKind::NotCurrent, room.key("b"))
            .await?;
    }
    Ok(())
}

async fn check_bad_batches(client: &Client) -> anyhow::Result<()> {
    let (room, other) = (Room::new(client, "bad").await?, Room::of(client, "guards"));
    let bad = ErrorKind::BadRequest;
    room.refuses(room.reply("d").await?.delete("a"), bad, room.key("a"))
        .await?;
    let foreign = room.batch().delete("a").save(other.get("b").await?);
    room.refuses(foreign, bad, other.key("b")).await?;
    client.create_bucket("drafts").kind(Kind::Map).await?;
    let draft = client.documents("drafts").get_or_default(room.key("d"));
    let foreign = room.batch().replace(draft.await?, by("eve"));
    room.refuses(foreign, bad, room.key("d")).await?;

    let mut unstorable = by("eve");
    unstorable.reactions.insert("+1".to_owned(), Set::default());
    let large = by(&"x".repeat(2 << 20));
    for (message, kind) in [(unstorable, ErrorKind::Codec), (large, ErrorKind::TooLarge)] {
        let batch = room.batch().delete("a").create("d", message);
        room.refuses(batch, kind, room.key("d")).await?;
    }
    let too_many = (0..1_000).fold(room.batch().delete("a"), |batch, number| {
        batch.delete(number.to_string())
    });
    for (batch, kind) in [(room.batch(), bad), (too_many, ErrorKind::TooLarge)] {
        let error = batch.await.err().context("the batch was applied")?;
        ensure!((error.kind(), error.key()) == (kind, None), "{error}");
    }
    ensure!(room.authors().await? == ["ada", "bob", "cy"]);
    Ok(())
}

async fn check_expiry(room: &Room) -> anyhow::Result<()> {
    let hour = Duration::from_hours(1);
    room.reply("d").await?.delete("b").ttl(hour).await?;
    let batch = room.batch().create("e", by("eve")).delete("c");
    batch.ttl_if_none(hour).await?;
    for sort in ["a", "d", "e"] {
        ensure!(room.get(sort).await?.ttl().is_some(), "{sort}");
    }
    // The deleted keys have kept no time to live for their next documents.
    let batch = room.batch().create("b", by("bob"));
    batch.create("c", by("cy")).await?;
    for sort in ["b", "c"] {
        ensure!(room.get(sort).await?.ttl().is_none(), "{sort}");
    }

    let late = room.reply("g").await?;
    room.reply("f").await?.ttl(Duration::from_millis(1)).await?;
    let has_expired = async || (room.contents().await.ok()?.len() == 4).then_some(());
    until("the batch has expired", has_expired).await?;
    room.refuses(late, ErrorKind::NotFound, room.key("a"))
        .await?;
    room.batch().create("f", by("fay")).await?;
    Ok(())
}

async fn check_last_reaction(room: &Room) -> anyhow::Result<()> {
    let react = |user: &'static str| {
        room.messages.update(room.key("a"), move |message| {
            let users = message.reactions.entry("+1".to_owned()).or_default();
            users.insert(user.to_owned());
        })
    };
    let take_back = |message: &mut Message| {
        for users in message.reactions.values_mut() {
            users.clear();
        }
    };
    react("ada").await?;
    let mut message = room.get("a").await?;
    take_back(&mut message);
    react("bob").await?;
    room.batch().save(message).await?;
    ensure!(room.get("a").await?.reactions["+1"].iter().eq(["bob"]));
    room.messages.update(room.key("a"), take_back).await?;
    ensure!(room.get("a").await?.reactions.is_empty());

    react("cy").await?;
    let shown = room.get("a").await?;
    let mut submitted = shown.clone();
    take_back(&mut submitted);
    let messages = &room.messages;
    let form = messages.save_changes(room.key("a"), &shown, &submitted, shown.context());
    form.await?;
    ensure!(room.get("a").await?.reactions.is_empty());
    Ok(())
}

async fn check_rights(cluster: &Cluster, admin: &Client) -> anyhow::Result<()> {
    let room = Room::new(admin, "rights").await?;
    everywhere(|| admin.grant("reader", &[Right::Read], &[BUCKET])).await?;
    everywhere(|| admin.grant("writer", &[Right::Write], &[BUCKET])).await?;
    everywhere(|| admin.enforce_access(true)).await?;
    let enter = async |name| {
        let client = connect(cluster, &cluster.certificates().client(name)?).await?;
        anyhow::Ok(Room::of(&client, room.name))
    };
    let (reader, writer) = (enter("reader").await?, enter("writer").await?);
    denial(reader.reply("d").await?.await)?;
    ensure!(reader.within.scan().count(10).await? == 3);
    denial(writer.within.scan().count(10).await)?;
    writer.batch().delete("b").delete("c").await?;
    // A condition reveals something about its document.
    denial(writer.batch().create("d", by("eve")).await)?;
    ensure!(room.authors().await? == ["ada"]);
    Ok(())
}

/// The refused batch uses up its client's quota, so the client cannot read the suspects.
async fn check_unread_suspects(cluster: &Cluster, admin: &Client) -> anyhow::Result<()> {
    Room::new(admin, "quota").await?;
    let quota = Quota {
        bytes_per_second: 5_000,
        ..Quota::default()
    };
    everywhere(|| admin.set_quota("limited", Some(quota))).await?;
    let url = cluster.url_as(&cluster.certificates().client("limited")?);
    let limited = Client::builder_of_url(&url)?.default_profile(Profile::new().max_retries(0));
    let room = Room::of(&limited.connect().await?, "quota");
    let large = by(&"x".repeat(500_000));
    let batch = room.batch().create("a", by("eve")).create("d", large);
    let error = batch.await.err().context("the batch was applied")?;
    let found = (error.kind(), error.key());
    ensure!(found == (ErrorKind::AlreadyExists, None), "{error}");
    ensure!(error.to_string().contains("quota/a, quota/d"), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_counts_once_through_resends_and_a_kill() -> anyhow::Result<()> {
    let (mut cluster, client) = start().await?;
    let room = Room::new(&client, "general").await?;
    for is_repeated in [false, true] {
        let written = room.reply("d").await?.idempotency_key("post").await?;
        ensure!(written.is_repeated() == is_repeated);
    }
    let other = room.reply("e").await?.idempotency_key("post").await;
    ensure!(other.is_err_and(|error| error.kind() == ErrorKind::BadOperation));

    let owners = client.owners(BUCKET, room.name);
    let place = |rank: usize| {
        let mut nodes = cluster.nodes().iter();
        let at = nodes.position(|node| node.id() == owners[rank].node);
        at.context("no owner")
    };
    let (first, last) = (place(0)?, place(2)?);
    let batch = room.reply("e").await?.w(3).timeout(Duration::from_secs(1));
    cluster.nodes()[last].signal(Signal::Stop)?;
    let error = batch.await.err().context("a stopped owner has answered")?;
    cluster.nodes()[last].signal(Signal::Continue)?;
    for _ in 0..2 {
        let resend = async || room.messages.resend(&error)?.await.ok();
        until("the resent batch succeeds", resend).await?;
    }
    ensure!(room.get("a").await?.replies == 2);

    let post = async |writer: u32| {
        let mut applied = 0;
        for number in 0..15 {
            applied += match room.reply(&format!("r{writer}-{number}")).await?.await {
                Ok(_) => 1,
                Err(error) => u32::from(settle(&room.messages, error).await?),
            };
        }
        anyhow::Ok(applied)
    };
    let strike = async {
        let has_begun = async || (room.within.scan().count(15).await.ok()? == 15).then_some(());
        until("the writers have begun", has_begun).await?;
        cluster.node(first).kill()?;
        cluster.node(first).start()?;
        cluster.wait_ready().await
    };
    let (applied, ()) = tokio::try_join!(try_join_all((0..4).map(post)), strike)?;
    let replies = 2 + applied.iter().sum::<u32>();
    until("each reply is stored and counted once", async || {
        let stored = room.within.scan().range("d"..).r(3).count(100).await.ok()?;
        let parent = room.messages.get(room.key("a")).r(3).await.ok()??;
        (stored == replies && parent.replies == i64::from(replies)).then_some(())
    })
    .await?;
    cluster.finish()
}

/// Resends a failed batch until its outcome is known. Returns whether it was applied.
async fn settle(messages: &Documents<Message>, error: Error) -> anyhow::Result<bool> {
    if error.outcome() == Outcome::NotApplied {
        return Ok(false);
    }
    until("the outcome is known", async || {
        match messages.resend(&error)?.await {
            Ok(_) => Some(true),
            Err(error) => (error.outcome() == Outcome::NotApplied).then_some(false),
        }
    })
    .await
}

const BUCKET: &str = "messages";
