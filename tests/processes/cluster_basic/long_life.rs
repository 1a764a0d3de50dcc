//! What grows in a cluster that runs for years stays within bounds: contexts after many restarts,
//! and the event log while an owner is down.

use anyhow::ensure;

use starling::Kind;
use starling_tests::cluster::{Cluster, Options, read_local, until};
use starling_tests::history::{Observed, Subject};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn contexts_stay_short_through_restarts_and_old_ones_keep_working() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options {
        partition_bits: 1,
        ..Options::default()
    })
    .await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    let users = client.bucket("users");
    let session = client.session();
    // Both keys have one partition key, so they share a clock.
    let kept = ("ada", "kept");
    let written = ("ada", "written");
    session.bucket("users").put(kept, "old").await?;
    let mut contexts = Vec::new();
    for other in ["n1", "n3"] {
        cluster
            .run_line(&format!("node drain {other}"))
            .await?
            .expect(0, &[])?;
    }
    for _ in 0..24 {
        cluster.node(1).kill()?;
        cluster.node(1).start()?;
        until("the node has coordinated a write", || async {
            users.put(written, "v").await.ok()
        })
        .await?;
        contexts.push(users.get(kept).await?.context().clone());
    }
    until("a context is short again", || async {
        let read = session.bucket("users").get(kept).await.ok()?;
        // Each byte is two digits. The whole clock would take 500 bytes.
        (read.context().to_token().len() < 2 * 300 && session.token().len() < 2 * 300).then_some(())
    })
    .await?;
    for context in &contexts {
        users.put(kept, "new").context(context).await?;
    }
    let siblings = Observed::items(users.get(kept).await?.siblings());
    ensure!(siblings == Observed::items(["new"; 24]), "{siblings}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_warns_of_a_long_event_log_and_the_owner_copies_what_was_cut() -> anyhow::Result<()>
{
    let mut cluster = Cluster::start(Options::default()).await?;
    for at in 0..2 {
        cluster.node(at).stop().await?;
        cluster
            .node(at)
            .configure("[limits]\nevent_log = \"1MiB\"\n")?;
        cluster.node(at).start()?;
    }
    cluster.wait_ready().await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    let users = client.bucket("users");
    // An event names its key, so each takes about a thousandth of the limit.
    let key = |number: usize| format!("{number:0>900}");
    until("all owners have a key", || async {
        users.put("deleted", "v").w(3).await.ok()
    })
    .await?;
    cluster.node(2).kill()?;
    users.delete("deleted").await?;
    for (keys, warning) in [
        (0..500, "% of its limit, because n3"),
        (500..2_000, "reached its limit, because n3"),
    ] {
        for number in keys {
            users.put(key(number), "v").await?;
        }
        until(warning, || async {
            cluster
                .run_line("status")
                .await
                .ok()
                .filter(|output| output.out.contains(warning))
        })
        .await?;
    }
    cluster.node(2).start()?;
    until("the warning is gone", || async {
        cluster
            .run_line("status")
            .await
            .ok()
            .filter(|output| output.code == 0 && !output.out.contains("limit"))
    })
    .await?;
    let returned = cluster.node(2).id();
    let subjects = (0..2_000)
        .step_by(97)
        .map(|number| Subject::new("users", &key(number)));
    let subjects: Vec<Subject> = subjects.chain([Subject::new("users", "deleted")]).collect();
    cluster.wait_equal(&client, &subjects).await?;
    let first = read_local(&client, &subjects[0], Kind::Value, returned).await?;
    ensure!(first == Observed::items(["v"]), "{first}");
    cluster.finish()
}
