//! A backup and its restore. `processes/backups` has the faults and the other modes.

use starling_tests::cluster::{Cluster, Options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incremental_backup_is_restored_into_another_cluster() -> anyhow::Result<()> {
    let source = Cluster::start(Options::default()).await?;
    let repository = source.directory().join("repository");
    let repository = repository.display();
    for line in [
        "bucket create tags --kind set",
        "sadd tags post rust",
        &format!("backup create '{repository}'"),
        "sadd tags post kv",
        &format!("backup create '{repository}'"),
    ] {
        source.run_line(line).await?.expect(0, &[])?;
    }
    let target = Cluster::start(Options::default()).await?;
    let restored = target.run_line(&format!("restore '{repository}'")).await?;
    restored.expect(0, &["1 created"])?;
    let members = target.run_line("smembers tags post").await?;
    members.expect(0, &["kv\nrust\n"])?;
    source.finish().and(target.finish())
}
