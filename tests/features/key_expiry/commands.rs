//! The commands, with keys of every kind.

use anyhow::ensure;
use serde_json::Value;

use super::{let_expire, start};
use starling_tests::cluster::Cluster;

/// Each kind, with two different writes of the key `K` in the bucket `B`.
pub(super) const WRITES: &[(&str, [&str; 2])] = &[
    ("value", ["put B K old", "put B K new"]),
    ("counter", ["incr B K 5", "incr B K 2"]),
    ("set", ["sadd B K old", "sadd B K new"]),
    ("grow-set", ["sadd B K old", "sadd B K new"]),
    ("remove-set", ["sadd B K old", "sadd B K new"]),
    ("register", ["register set B K old", "register set B K new"]),
    ("max", ["max offer B K 9", "max offer B K 1"]),
    ("min", ["min offer B K 1", "min offer B K 9"]),
    ("flag", ["flag on B K", "flag on B K"]),
    ("disable-flag", ["flag off B K", "flag on B K"]),
    ("hll", ["hll add B K a b c", "hll add B K new"]),
    ("list", ["list push B K old", "list push B K new"]),
    ("map", ["incr B K 5 --field old", "incr B K 2 --field new"]),
];

/// Runs a line that must succeed, and returns its output.
pub(super) async fn run(cluster: &Cluster, line: &str) -> anyhow::Result<String> {
    let output = cluster.run_line(line).await?;
    ensure!(output.code == 0, "{line}: {output:?}");
    Ok(output.out)
}

pub(super) fn aimed(write: &str, bucket: &str, key: &str) -> String {
    write.replace("B K", &format!("{bucket} {key}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_key_of_any_kind_is_gone_and_starts_afresh() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    for (kind, [old, new]) in WRITES {
        let create = format!("bucket create {kind} --kind {kind} --key-expiry fixed");
        run(&cluster, &create).await?;
        run(&cluster, &format!("{} --ttl 1h", aimed(old, kind, "k"))).await?;
        let read = run(&cluster, &format!("--json get {kind} k")).await?;
        ensure!(
            serde_json::from_str::<Value>(&read)?["ttl_ms"].as_u64() > Some(1_000),
            "{read}"
        );

        let_expire(&client.bucket(*kind), "k").await?;
        for listing in [
            format!("keys {kind}"),
            format!("scan {kind} k"),
            format!("export {kind}"),
        ] {
            let shown = run(&cluster, &listing).await?;
            ensure!(shown.is_empty(), "{listing}: {shown}");
        }
        let extended = cluster
            .run_line(&format!("expire {kind} k 1h --extend"))
            .await?;
        extended.expect(1, &["does not exist"])?;
        let gone = cluster.run_line(&format!("get {kind} k")).await?;
        let unused = cluster.run_line(&format!("get {kind} unused")).await?;
        ensure!(
            (gone.code, &gone.out) == (unused.code, &unused.out),
            "{gone:?}"
        );

        run(&cluster, &aimed(new, kind, "k")).await?;
        run(&cluster, &aimed(new, kind, "fresh")).await?;
        let again = run(&cluster, &format!("get {kind} k")).await?;
        let fresh = run(&cluster, &format!("get {kind} fresh")).await?;
        ensure!(again == fresh, "{kind}: {again}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_show_the_time_to_live_and_name_what_they_need() -> anyhow::Result<()> {
    let (cluster, _client) = start().await?;
    for (line, code, text) in [
        ("bucket create plain --kind counter", 0, ""),
        ("incr plain k", 0, ""),
        ("expire plain k 1h", 1, "--key-expiry"),
        ("incr plain k --ttl-if-none 1h", 1, "--key-expiry"),
        (
            "bucket create plain --kind counter --key-expiry fixed",
            1,
            "plain",
        ),
        (
            "bucket create stock --kind bounded-counter --key-expiry fixed",
            1,
            "bounded",
        ),
        (
            "bucket create hits --kind counter --key-expiry renewed --ttl 3h",
            0,
            "",
        ),
        ("bucket list", 0, "renewed"),
        ("bucket show hits", 0, "renewed"),
        ("incr hits k", 0, ""),
        ("get hits k", 0, "expires in"),
        ("persist hits k", 0, "does not expire"),
        ("expire hits k 1h --extend", 0, "does not expire"),
        ("expire hits k 1h --if-none", 0, "expires in"),
        ("expire hits k 20years", 1, "time to live"),
        ("delete hits k", 0, ""),
        ("expire hits k 1h", 1, "does not exist"),
        ("bucket create names --kind strong", 0, ""),
        ("put names ada one --if-absent --ttl 10min", 0, ""),
        ("get names ada", 0, "expires in"),
    ] {
        let output = cluster.run_line(line).await?;
        output
            .expect(code, &[text])
            .map_err(|error| error.context(line))?;
    }
    cluster.finish()
}
