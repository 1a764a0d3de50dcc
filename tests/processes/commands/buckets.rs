//! `starling bucket`: creating, changing, emptying and dropping.

use anyhow::ensure;

use super::one_node;
use starling::{ErrorKind, Kind};
use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_gets_its_properties_or_the_command_says_why_not() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(one_node()).await?;
    for (flags, code, says) in [
        (
            "a --siblings 200",
            1,
            "allows 64 siblings of a key, not 200",
        ),
        ("a --n 1 --sloppy", 0, ""),
        ("a --n 1", 1, "for a bucket with sloppy = false ("),
        (
            "a --kind set --n 2 --siblings 3",
            1,
            "for a bucket with kind set, n = 2, siblings = 3, sloppy = false (",
        ),
        ("wide --n 5", 0, "only 1 of its 5 replicas"),
    ] {
        let output = cluster.run_line(&format!("bucket create {flags}")).await?;
        let is_right = output.code == code && output.err.contains(says);
        ensure!(is_right, "{flags}: {output:?}");
    }
    // The last two rows: neither an existing bucket nor the default depends on the limit.
    for (limit, flags) in [
        (200, "many --siblings 200"),
        (8, "many --siblings 200"),
        (8, "usual"),
    ] {
        let node = cluster.node(0);
        node.stop().await?;
        node.configure(&format!("[limits]\nsiblings = {limit}\n"))?;
        node.start()?;
        node.wait_ready().await?;
        let output = cluster.run_line(&format!("bucket create {flags}")).await?;
        ensure!(output.code == 0, "{limit}, {flags}: {output:?}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn defaults_are_set_and_shown_and_nothing_is_deleted_without_the_flag() -> anyhow::Result<()>
{
    let cluster = Cluster::start(one_node()).await?;
    for (line, code, says) in [
        ("bucket create a --n 1 --ttl 1h", 0, "a"),
        (
            "bucket create b --kind counter --ttl 1h",
            1,
            "cannot have a time to live",
        ),
        (
            "bucket create a --n 1 --ttl 2h",
            1,
            "for a bucket with ttl=2h",
        ),
        ("put a ada x", 0, ""),
        ("bucket show a", 0, "size        1 key, "),
        ("bucket set a", 64, "no default was named"),
        ("bucket set a -w 2", 1, "w = 2 is out of range"),
        ("bucket set a --siblings latest", 64, "--accept-data-loss"),
        ("bucket set a --ttl 3000d", 0, "ttl=3000d"),
        ("bucket set a --max-size 10GiB", 0, "max-size=10GiB"),
        ("bucket set a --max-size 500MB", 0, "max-size=500MB"),
        ("bucket set a --max-size none", 0, "max-size=none"),
        ("bucket set a --ttl 1ms --durability synced", 0, "ttl=1ms"),
        ("bucket show a --json", 0, r#""durability":"synced""#),
        ("put a brief x", 0, ""),
        ("put a kept x --no-ttl", 0, ""),
        ("bucket drop a", 64, "(2 keys, "),
        ("bucket empty a", 64, "it was not emptied"),
        (
            "bucket drop b --accept-data-loss",
            1,
            "there is no bucket b",
        ),
        ("get a kept", 0, "x"),
        ("bucket empty a --accept-data-loss", 0, "is empty now"),
        ("bucket show a --json", 0, r#""keys":0,"#),
        ("bucket drop a --accept-data-loss", 0, "is dropped"),
        ("get a kept", 1, "there is no bucket a any more"),
        ("bucket create a --n 3 -w 1", 0, ""),
        ("bucket set a -w 3", 0, "requests that need 3 replicas fail"),
        ("bucket create a --n 3 -w 1", 0, "did not get w=1"),
        ("status", 3, "bucket a"),
    ] {
        cluster.run_line(line).await?.expect(code, &[says])?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_down_brings_back_neither_a_bucket_nor_its_keys() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let admin = cluster.client().await?;
    let program = cluster.client().await?;
    for name in ["dropped", "emptied", "reused"] {
        program.create_bucket(name).await?;
        program.bucket(name).put("old", "x").w(3).await?;
    }
    let away = cluster.node(2).id();
    cluster.node(2).kill()?;
    admin.drop_bucket("dropped").await?;
    admin.empty_bucket("emptied").await?;
    admin.drop_bucket("reused").await?;
    admin.create_bucket("reused").kind(Kind::Counter).await?;
    program.bucket("emptied").put("new", "y").await?;
    cluster.node(2).start()?;
    until("the node to hear of the changes", async || {
        let details = admin.bucket_details("reused").on_node(away).await.ok()?;
        (details.properties.kind == Kind::Counter).then_some(())
    })
    .await?;
    let error = program.bucket("dropped").get("old").await.err();
    let error =
        error.filter(|error| error.kind() == ErrorKind::UnknownBucket && error.attempts() <= 2);
    ensure!(error.is_some() && program.topology().bucket("dropped").is_none());
    let emptied = program.bucket("emptied");
    let old = until("all owners", async || emptied.get("old").r(3).await.ok()).await?;
    ensure!(old.siblings().is_empty(), "{old:?}");
    let sizes = [
        admin.bucket_size("emptied").await?,
        admin.bucket_size("reused").await?,
    ];
    ensure!(sizes[0].keys <= 1 && sizes[1].keys == 0, "{sizes:?}");
    ensure!(emptied.get("new").await?.siblings().len() == 1);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_flag_of_its_own_deletes_keys_whose_owners_are_missing() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let created = cluster.run_line("bucket create a --n 1").await?;
    created.expect(0, &["a"])?;
    cluster.node(2).kill()?;
    let missing = cluster.node(2).name().to_owned();
    for command in ["empty", "drop"] {
        let line = format!("bucket {command} a --accept-data-loss");
        let refused = cluster.run_line(&line).await?;
        let says = ["was not changed", &missing, "--accept-missing-owners"];
        let says_why = says.iter().all(|text| refused.err.contains(text));
        ensure!(refused.code != 0 && says_why, "{refused:?}");
        let line = format!("{line} --accept-missing-owners");
        let done = cluster.run_line(&line).await?;
        done.expect(0, &["bucket a is", "writes that it accepts are lost"])?;
    }
    cluster.finish()
}
