//! Moves, imports and exports that meet an absent owner, another job, or a flushed database.

use std::fs;

use anyhow::{Context, ensure};

use super::moving::Running;
use super::server::{Server, VALKEY};
use super::start;
use super::transactions::run;
use starling::Kind;
use starling_tests::cluster::{Cluster, Signal, until};
use starling_tests::history::Subject;

const EMPTY: &str = "bucket empty redis-0 --accept-data-loss";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_is_not_finished_without_an_owner_that_may_hold_a_write() -> anyhow::Result<()> {
    let (mut cluster, front) = start(3).await?;
    let Some(server) = Server::start(VALKEY, cluster.directory(), "").await? else {
        return Ok(());
    };
    let line = |words| format!("redis-move {words} --from {}", server.options());
    server.connect().await?.expect("SADD tags a", ":1").await?;
    cluster.run_line(&line("copy")).await?.expect(0, &[])?;

    // These stand for the last writes of a copy, which Redis has undone since.
    leave_first_node(&mut cluster).await?;
    let maps = cluster.client().await?.bucket("redis-0");
    for key in ["tags", "gone"] {
        maps.map(key).set("e").add("stale").w(1).await?;
    }
    swap_nodes(&mut cluster).await?;
    for words in ["copy --timeout 3s", "finish --timeout 3s"] {
        let refused = cluster.run_line(&line(words)).await?;
        refused.expect(3, &["a node does not answer", "--accept-missing-owners"])?;
    }
    let accepted = line("copy --accept-missing-owners");
    cluster.run_line(&accepted).await?.expect(0, &[])?;

    cluster.node(0).start()?;
    cluster.wait_ready().await?;
    cluster.run_line(&line("finish")).await?.expect(0, &[])?;
    let mut target = front.connect().await?;
    run(&mut target, "", "SMEMBERS tags = [a]; EXISTS gone = :0").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_that_is_imported_on_both_sides_of_an_outage_is_one_list() -> anyhow::Result<()> {
    let (mut cluster, _front) = start(3).await?;
    let client = cluster.client().await?;
    let list = r#""type":"list","value":["a","b","a"]"#;
    let keys = format!(
        "{{\"key\":\"kept\",{list}}}\n{{\"key\":\"brief\",{list},\"expires_ms\":2082758400000}}\n"
    );
    fs::write(cluster.directory().join("keys"), keys)?;
    let import = "import keys --bucket redis-0 --redis";
    // What an import writes into another database stands for the writes of a first run.
    let first = import.replace("redis-0", "redis-1");
    cluster.run_line(&first).await?.expect(0, &[])?;
    let mut writes = Vec::new();
    for key in ["kept", "brief"] {
        let mut contents = client.bucket("redis-1").contents(key, Kind::Map);
        let page = contents.next_page().await?.context(key)?;
        writes.push((key, page.into_iter().map(|content| content.edit)));
    }
    leave_first_node(&mut cluster).await?;
    for (key, edits) in writes {
        client.bucket("redis-0").change_all(key, edits).w(1).await?;
    }
    swap_nodes(&mut cluster).await?;
    cluster.run_line(import).await?.expect(0, &[])?;
    cluster.node(0).start()?;
    cluster.wait_ready().await?;
    for key in ["kept", "brief"] {
        let subject = Subject::new("redis-0", key);
        cluster.wait_equal(&client, &[subject]).await?;
        let shown = cluster
            .run_line(&format!("get redis-0 {key} --redis"))
            .await?;
        ensure!(shown.out == "a\nb\na\n", "{shown:?}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_notices_that_its_target_is_emptied() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let Some(server) = Server::start(VALKEY, cluster.directory(), "").await? else {
        return Ok(());
    };
    let line = |words| format!("redis-move {words} --from {}", server.options());
    server.connect().await?.expect("SET a 1", "+OK").await?;
    let mut finisher = Running::start(&cluster, &line("finish --wait"))?;
    finisher.until("ready").await?;
    cluster.run_line(EMPTY).await?.expect(0, &[])?;
    // The command may have ended already.
    finisher.press_enter().await.ok();
    ensure!(!finisher.process.wait().await?.success());

    let mut follower = Running::start(&cluster, &line("copy --follow"))?;
    follower.until("following").await?;
    cluster.run_line(EMPTY).await?.expect(0, &[])?;
    follower.until("comparing").await?;
    follower.until("following").await?;
    front.connect().await?.expect("GET a", "1").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_in_either_direction_notices_a_flush_at_a_front() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let Some(server) = Server::start(VALKEY, cluster.directory(), "").await? else {
        return Ok(());
    };
    let (mut redis, mut starling) = (server.connect().await?, front.connect().await?);
    let keys = "MSET a 1 b 1 c 1 d 1 e 1 f 1 g 1 h 1";
    for direction in ["--from", "--to"] {
        let is_inbound = direction == "--from";
        redis.expect("FLUSHDB", "+OK").await?;
        starling.expect("FLUSHDB", "+OK").await?;
        let source = if is_inbound {
            &mut redis
        } else {
            &mut starling
        };
        source.expect(keys, "+OK").await?;
        let line = format!(
            "redis-move copy --missing --rate 1 {direction} {}",
            server.options()
        );
        let mut copy = Running::start(&cluster, &line)?;
        until("the first key is copied", async || {
            let target = match is_inbound {
                true => front.connect().await,
                false => server.connect().await,
            };
            let size = target.ok()?.ask("DBSIZE").await.ok()?;
            (size != ":0").then_some(())
        })
        .await?;
        let id = copy.process.id().context("the copy has ended")?;
        Signal::Stop.send(id)?;
        starling.expect("FLUSHDB", "+OK").await?;
        Signal::Continue.send(id)?;
        ensure!(!copy.process.wait().await?.success(), "{direction}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_keys_are_added_to_the_unfinished_move_of_another_server() -> anyhow::Result<()> {
    let (cluster, _front) = start(1).await?;
    let Some(first) = Server::start(VALKEY, cluster.directory(), "").await? else {
        return Ok(());
    };
    let second = Server::start(VALKEY, cluster.directory(), "").await?;
    let second = second.context("the program is missing")?;
    for (words, server, code, says) in [
        ("copy", &first, 0, "written"),
        ("copy --missing", &first, 0, "written"),
        ("copy --missing", &second, 1, "another Redis"),
    ] {
        let line = format!("redis-move {words} --from {}", server.options());
        cluster.run_line(&line).await?.expect(code, &[says])?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_of_a_database_notices_a_flush() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let mut starling = front.connect().await?;
    for key in ["a", "b", "c"] {
        starling.call(&["SET", key, &"x".repeat(300_000)]).await?;
    }
    let mut export = Running::start(&cluster, "export redis-0 --redis")?;
    // The export waits here, because its second key does not fit into the pipe.
    export.until("string").await?;
    starling.expect("FLUSHDB", "+OK").await?;
    export.until("the end of the output").await.ok();
    ensure!(!export.process.wait().await?.success());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_half_restored_bucket_is_neither_exported_nor_moved_back() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let Some(server) = Server::start(VALKEY, cluster.directory(), "").await? else {
        return Ok(());
    };
    let keys = "MSET a 1 b 1 c 1 d 1 e 1 f 1 g 1 h 1";
    front.connect().await?.expect(keys, "+OK").await?;
    let restore = "restore saved --bucket redis-0 --part";
    for line in ["backup create saved", EMPTY, &format!("{restore} 1/2")] {
        cluster.run_line(line).await?.expect(0, &[])?;
    }
    let copies = [
        "export redis-0",
        "export redis-0 -r 1 -o keys.jsonl",
        "export redis-0 --redis",
        &format!("redis-move copy --to {}", server.options()),
    ];
    for line in copies {
        let refused = cluster.run_line(line).await?;
        refused.expect(1, &["has not finished", "abandon-restore redis-0"])?;
    }
    let rest = cluster.run_line(&format!("{restore} 2/2")).await?;
    rest.expect(0, &[])?;
    for line in copies {
        cluster.run_line(line).await?.expect(0, &["8 keys"])?;
    }
    cluster.finish()
}

async fn leave_first_node(cluster: &mut Cluster) -> anyhow::Result<()> {
    for at in [1, 2] {
        cluster.node(at).stop().await?;
    }
    Ok(())
}

/// Stops the first node before it can tell the others of its writes, and starts those.
async fn swap_nodes(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.node(0).stop().await?;
    for at in [1, 2] {
        cluster.node(at).start()?;
    }
    for at in [1, 2] {
        cluster.node(at).wait_ready().await?;
    }
    Ok(())
}
