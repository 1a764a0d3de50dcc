//! The manual's recipe for presence: a watcher learns who has left, while the others stay.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, bail, ensure};

use starling::{Event, Kind, State, Watch};
use starling_tests::cluster::{Cluster, Options, PATIENCE};

/// More than a vnode's queue of expiring rows holds.
const USERS: usize = 1_000;
const LEAVING: usize = 600;

/// Applies the events of a large set until exactly the `expected` users are online.
async fn follow(
    watch: &mut Watch<State>,
    online: &mut BTreeSet<Vec<u8>>,
    expected: &[String],
) -> anyhow::Result<()> {
    let expected = BTreeSet::from_iter(expected.iter().map(|user| user.as_bytes().to_vec()));
    while *online != expected {
        let next = tokio::time::timeout(PATIENCE, watch.try_next()).await;
        let changes = next.with_context(|| format!("{} users stay online", online.len()))??;
        for event in changes.context("the watch has ended")?.into_events() {
            match event {
                Event::PartChanged { part, .. } => {
                    online.insert(part.element.context("no element")?.into_vec());
                }
                Event::PartRemoved { part, .. } => {
                    online.remove(part.element.context("no element")?.as_slice());
                }
                Event::Cleared { .. } | Event::Reset => online.clear(),
                other => bail!("{other:?}"),
            }
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watcher_sees_users_leave_whose_heartbeats_have_stopped() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("online").kind(Kind::Set).await?;
    let lobby = client.bucket("online").set("lobby");
    let heartbeat = |users: &[String], seconds| {
        let add = lobby.add_all(users.iter().cloned());
        add.ttl(Duration::from_secs(seconds)).w(3).timeout(PATIENCE)
    };
    let users = Vec::from_iter((0..USERS).map(|user| format!("user-{user}")));
    let (leaving, staying) = users.split_at(LEAVING);
    heartbeat(&users, 600).await?;

    let mut watch = client.bucket("online").watch_key("lobby");
    let mut online = BTreeSet::new();
    follow(&mut watch, &mut online, &users).await?;
    heartbeat(&users, 600).await?;
    heartbeat(leaving, 1).await?;
    heartbeat(staying, 600).await?;
    follow(&mut watch, &mut online, staying).await?;
    ensure!(lobby.members().await?.len() == staying.len());
    cluster.finish()
}
