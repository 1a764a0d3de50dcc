//! Finds within one partition key.

use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use starling::field::Whole;
use starling::wire::{Condition, FindExtension, FindRequest, Request, Response};
use starling::{Client, Document, Documents, ErrorKind, Find, Kind, ValueOrder};
use starling_tests::cluster::{Cluster, Options, Signal, fetch};
use starling_tests::raw::Raw;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Message {
    author: String,
    likes: u32,
    origin: Option<Whole<Origin>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Origin {
    app: String,
    version: u32,
}

type Messages = Documents<Message>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_find_within_a_partition_key_is_exact_and_asks_only_its_owners() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options {
        nodes: 5,
        ..Options::default()
    })
    .await?;
    let client = cluster.client().await?;
    let messages = messages(&client).await?;
    for channel in [CHANNEL, "gener", "general\0"] {
        post(&messages, channel).await?;
    }
    check_hits(&messages).await?;
    check_refusals(&messages).await?;

    let owners = client.topology().owners_of(BUCKET, CHANNEL.as_bytes());
    let is_owner = Vec::from_iter(
        cluster
            .nodes()
            .iter()
            .map(|node| owners.contains(node.id())),
    );
    let alone = cost(&cluster, &messages, &is_owner).await?;
    for channel in 0..20 {
        post(&messages, &channel.to_string()).await?;
    }
    let beside_others = cost(&cluster, &messages, &is_owner).await?;
    ensure!(
        alone == (2, [18, 36]) && beside_others == alone,
        "{alone:?}, {beside_others:?}"
    );
    check_tools(&cluster).await?;

    // Each owner is among the first two at some time.
    let owners = Vec::from_iter((0..is_owner.len()).filter(|&at| is_owner[at]));
    for &owner in &owners {
        cluster.nodes()[owner].signal(Signal::Stop)?;
        check_hits(&messages).await?;
        cluster.nodes()[owner].signal(Signal::Continue)?;
    }
    for at in (0..is_owner.len()).filter(|at| !owners[1..].contains(at)) {
        cluster.node(at).kill()?;
    }
    check_hits(&messages).await?;
    let all_owners = messages.within(CHANNEL).find("author").eq("ada").r(3);
    let error = all_owners
        .timeout(Duration::from_secs(1))
        .first()
        .await
        .unwrap_err();
    let names_owner = error
        .to_string()
        .contains(cluster.nodes()[owners[0]].name());
    ensure!(
        error.kind() == ErrorKind::Unavailable && names_owner,
        "{error}"
    );
    cluster.finish()
}

async fn messages(client: &Client) -> anyhow::Result<Messages> {
    client.create_bucket(BUCKET).kind(Kind::Map).await?;
    let index = |field| client.create_index(BUCKET, field);
    let origin = || {
        let app = index("origin").member("app", ValueOrder::Text);
        app.member("version", ValueOrder::Numbers)
    };
    index("author").await?;
    index("likes").numbers().await?;
    index("likes")
        .numbers()
        .named("top")
        .within_partition_key()
        .await?;
    origin().await?;
    origin().named("apps").within_partition_key().await?;
    ensure!(!origin().named("apps").within_partition_key().await?.is_new);
    let other = origin().named("apps").await.unwrap_err();
    ensure!(
        other.to_string().contains("within a partition key"),
        "{other}"
    );
    Ok(client.documents(BUCKET))
}

/// Stores twelve messages, whose sort keys are `a` to `l`.
async fn post(messages: &Messages, channel: &str) -> anyhow::Result<()> {
    try_join_all(('a'..='l').zip(0_u32..).map(|(sort, number)| {
        let message = Message {
            author: ["ada", "bob"][number as usize % 2].to_owned(),
            likes: 12 - number / 2,
            origin: Some(Whole(Origin {
                app: ["web", "phone", "mail"][number as usize % 3].to_owned(),
                version: 2 - number / 6,
            })),
        };
        messages
            .create((channel, sort.to_string()), message)
            .w(3)
            .into_future()
    }))
    .await?;
    Ok(())
}

/// Returns the sort keys of the hits. Each page comes from the cursor of the page before.
async fn paged(find: impl Fn() -> Find<Document<Message>>) -> anyhow::Result<String> {
    let (mut cursor, mut sorts) = (Some(String::new()), String::new());
    while let Some(position) = cursor {
        let mut find = find().page_size(4).resume(&position);
        for (key, hit) in find.next_page().await? {
            ensure!(
                hit.is_ok() && key.partition_text() == Some(CHANNEL),
                "{key}"
            );
            sorts += key.sort_text().context("the sort key is no text")?;
        }
        cursor = find.cursor();
    }
    Ok(sorts)
}

type NewFind<'a> = &'a dyn Fn() -> Find<Document<Message>>;

async fn check_hits(messages: &Messages) -> anyhow::Result<()> {
    let channel = messages.within(CHANNEL);
    let finds: [(NewFind<'_>, &str); 7] = [
        (&|| channel.find("author").eq("ada"), "acegik"),
        (&|| channel.find("author").eq("ad"), ""),
        (&|| channel.find("likes").eq(11), "cd"),
        (&|| channel.find("origin").eq("web").eq(1), "gj"),
        (&|| channel.find("top"), "klijghefcdab"),
        (&|| channel.find("top").range(9..12), "ghefcd"),
        (&|| channel.find("apps").eq("web"), "gjad"),
    ];
    for (find, wanted) in finds {
        let (up, down) = (paged(find).await?, paged(|| find().descending()).await?);
        ensure!(
            up == wanted && down.chars().rev().eq(wanted.chars()),
            "{up}, {down}: {wanted}"
        );
        ensure!(find().count(100).await? as usize == wanted.len());
    }
    let untyped = messages.raw().find_within(CHANNEL, "author").eq("bob");
    ensure!(untyped.count(4).await? == 4);
    Ok(())
}

async fn check_refusals(messages: &Messages) -> anyhow::Result<()> {
    let (channel, other) = (messages.within(CHANNEL), messages.within("gener"));
    let by_ada = |find: Find<Document<Message>>| find.eq("ada");
    let cursor_of = async |find| {
        let mut find = by_ada(find);
        find.try_next().await?;
        find.cursor().context("no cursor")
    };
    let within = cursor_of(channel.find("author")).await?;
    let global = cursor_of(messages.find("author")).await?;
    for (find, cause) in [
        (
            by_ada(other.find("author")).resume(&within),
            "cursor belongs to another",
        ),
        (
            by_ada(messages.find("author")).resume(&within),
            "cursor belongs to another",
        ),
        (
            by_ada(channel.find("author")).resume(&global),
            "cursor belongs to another",
        ),
        (messages.find("top").eq(11), "names no partition key"),
        (channel.find("likes").range(9..), "--within-partition-key"),
        (channel.find("author").prefix("a"), "--within-partition-key"),
        (channel.find("author"), "--within-partition-key"),
        (channel.find("origin").eq("web"), "for each member"),
        (by_ada(messages.within("").find("author")), "empty"),
        (by_ada(channel.find("author")).r(4), "out of range"),
    ] {
        let error = find.first().await.unwrap_err();
        let is_clear = error.kind() == ErrorKind::BadRequest && error.to_string().contains(cause);
        ensure!(is_clear, "{cause}: {error}");
    }
    Ok(())
}

/// Returns the requests of a find without hits, and how many entries all nodes together read in an
/// index of each kind. Fails if a page asks a node that is no owner.
async fn cost(
    cluster: &Cluster,
    messages: &Messages,
    is_owner: &[bool],
) -> anyhow::Result<(u64, [usize; 2])> {
    let find = |author| messages.within(CHANNEL).find("author").eq(author);
    let first = reads(cluster).await?;
    // A busy machine adds hedges to some finds.
    let mut requests = u64::MAX;
    for _ in 0..10 {
        let before: u64 = reads(cluster).await?.iter().sum();
        ensure!(find("eve").first().await?.is_none());
        requests = requests.min(reads(cluster).await?.iter().sum::<u64>() - before);
    }
    ensure!(find("ada").next_page().await?.len() == 6);
    for ((before, after), is_owner) in first.iter().zip(reads(cluster).await?).zip(is_owner) {
        ensure!(
            *is_owner || *before == after,
            "a node that is no owner was asked"
        );
    }
    let mut entries = [0; 2];
    for node in 0..is_owner.len() {
        let raw = Raw::client_of(cluster, node).await?;
        entries[0] += entries_read(&raw, "author", Condition::equals("ada".into())).await?;
        entries[1] += entries_read(&raw, "top", Condition::ANY).await?;
    }
    Ok((requests, entries))
}

/// Returns how many reads of the bucket each node has admitted.
async fn reads(cluster: &Cluster) -> anyhow::Result<Vec<u64>> {
    let name = format!(r#"starling_bucket_requests_total{{bucket="{BUCKET}",kind="read"}} "#);
    let mut counts = Vec::new();
    for node in cluster.nodes() {
        let (_, metrics) = fetch(node.http(), "/metrics").await?;
        let count = metrics.lines().find_map(|line| line.strip_prefix(&name));
        counts.push(count.unwrap_or("0").parse()?);
    }
    Ok(counts)
}

/// A node returns every entry that it reads as a candidate.
async fn entries_read(raw: &Raw, index: &str, condition: Condition) -> anyhow::Result<usize> {
    let request = FindRequest {
        lacking: None,
        bucket: BUCKET.to_owned(),
        field: index.parse()?,
        condition,
        needs_numbers: false,
        cursor: None,
        limit: 13,
        r: None,
        timeout_ms: 60_000,
        extension: Some(FindExtension {
            within: Some(Vec::from(CHANNEL).into()),
            ..FindExtension::default()
        }),
    };
    match raw.ask(&Request::Find(Box::new(request))).await? {
        Response::Candidates(found) if found.page.next.is_none() => Ok(found.page.candidates.len()),
        other => anyhow::bail!("{other:?}"),
    }
}

async fn check_tools(cluster: &Cluster) -> anyhow::Result<()> {
    let backups = cluster.directory().join("backups");
    let backups = backups.display();
    let ordering = "numbers within a partition key";
    for (line, code, text) in [
        (
            "find messages author ada --within general --count 99",
            0,
            "6",
        ),
        (
            "find messages top --within general --descending --limit 1",
            0,
            "general\tb",
        ),
        ("find messages top", 1, "names no partition key"),
        (
            "index create messages author --name names --within-partition-key",
            0,
            "text within",
        ),
        (
            "find messages names --within general --prefix b --count 99",
            0,
            "6",
        ),
        ("index list messages", 0, ordering),
        ("bucket show messages", 0, ordering),
        (&format!("backup create '{backups}'"), 0, ""),
        (
            &format!("restore '{backups}' --bucket messages --into copy"),
            0,
            ordering,
        ),
        ("find copy top --within general --from 9 --count 99", 0, "8"),
        ("find copy top", 1, "names no partition key"),
    ] {
        let output = cluster.run_line(line).await?;
        output.expect(code, &[text]).context(line.to_owned())?;
    }
    Ok(())
}

const BUCKET: &str = "messages";
const CHANNEL: &str = "general";
