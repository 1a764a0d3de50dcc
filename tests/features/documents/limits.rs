//! No document gets stuck at a limit, or blocks the others.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use futures_util::StreamExt;
use serde::{Deserialize, Serialize};

use super::cluster_with_orders;
use starling::field::{Counter, Set};
use starling::{ErrorKind, Key};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Post {
    age: u32,
    comments: BTreeMap<u32, String>,
    likes: Set<u32>,
    lines: BTreeMap<u32, Line>,
    views: Counter,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Line {
    price: u32,
    note: String,
    is_gift: bool,
}

fn comment() -> String {
    "x".repeat(256 << 10)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_save_cannot_overfill_a_document_and_can_shrink_an_overfull_one() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    let posts = client.documents::<Post>("orders");
    let add = |number| posts.edit("p", move |post| post.comments.insert(number, comment()));
    let mut concurrent = posts.get_or_default("p").await?;
    posts
        .edit("p", |post| {
            post.comments
                .extend((0..14).map(|number| (number, comment())))
        })
        .await?;
    add(14).await?;
    let error = add(15).await.map(drop).unwrap_err();
    ensure!(error.kind() == ErrorKind::TooLarge && error.to_string().contains("`comments`"));
    posts.raw().map("p").read().await?;

    concurrent
        .comments
        .extend((20..23).map(|number| (number, comment())));
    concurrent.likes.extend(0..4_500);
    concurrent.views += 1;
    concurrent.save().await?;
    ensure!(posts.raw().map("p").read().await.is_err());
    let post = posts.edit("p", |_| ()).await?;
    ensure!((post.comments.len(), post.likes.len(), post.views.0) == (18, 4_500, 1));
    ensure!(posts.scan("p").collect().await?[0].read.comments == post.comments);

    let mut shrunk = posts.get_or_default("p").await?;
    posts
        .raw()
        .map("p")
        .map("comments")
        .register("22")
        .set("unseen")
        .await?;
    shrunk.comments.clear();
    shrunk.save().await?;
    ensure!(
        posts
            .get_or_default("p")
            .await?
            .comments
            .values()
            .eq(["unseen"])
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn defaults_give_way_to_the_limits_of_one_write() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    let posts = client.documents::<Post>("orders");
    let line = Line {
        price: 5,
        ..Line::default()
    };
    let saved = posts
        .edit("p", |post| {
            post.lines
                .extend((0..1_000).map(|number| (number, line.clone())))
        })
        .await?;
    ensure!(*posts.get_or_default("p").await? == saved);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_names_an_unreadable_key_and_continues() -> anyhow::Result<()> {
    let (_cluster, client) = cluster_with_orders().await?;
    client.create_bucket("numbers").await?;
    let (posts, numbers) = (client.documents::<Post>("orders"), client.bucket("numbers"));
    let key = |number: u8| Key::new("p", [number]);
    for number in 0..20 {
        posts.create(key(number), Post::default()).await?;
        numbers.put(key(number), vec![number]).await?;
    }
    posts.raw().map(key(3)).register("age").set("old").await?;
    numbers.put(key(3), vec![0xc1]).await?;
    // Only repeated puts can make siblings too large for a page.
    for _ in 0..8 {
        let put = numbers.put(key(7), vec![1; 1 << 20]);
        put.tried_before(Duration::from_millis(1)).await?;
    }
    let of_posts = posts
        .scan("p")
        .stream()
        .map(|entry| entry.map(|entry| entry.key));
    let of_numbers = client
        .typed::<u8>("numbers")
        .scan("p")
        .stream()
        .map(|entry| entry.map(|entry| entry.key));
    for (entries, unreadable) in [(of_posts.boxed(), &[3][..]), (of_numbers.boxed(), &[3, 7])] {
        let entries: Vec<_> = entries.collect().await;
        ensure!(entries.len() == 20, "{entries:?}");
        for (number, entry) in (0..).zip(entries) {
            ensure!(entry.is_err() == unreadable.contains(&number));
            ensure!(entry.as_ref().map_or_else(|error| error.key(), Some) == Some(&key(number)));
        }
    }
    Ok(())
}
