//! `starling bucket create` with properties that the bucket would not get.

use anyhow::ensure;

use super::one_node;
use starling_tests::cluster::Cluster;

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
