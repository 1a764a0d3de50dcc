//! Refuses to count records as imported that their bucket has lost.

use anyhow::ensure;

use super::plan::ImportPlan;
use super::progress::Progress;
use starling::Client;
use views::generation::Generation;

/// Fails if the bucket is not the one that an earlier run has written to.
pub(super) async fn check_resumed(
    client: &Client,
    plan: &ImportPlan,
    progress: &Progress,
) -> anyhow::Result<()> {
    if progress.has_written_nothing() {
        return Ok(());
    }
    let present = Generation::of(client, &plan.bucket).await?;
    ensure!(
        present == progress.generation,
        "bucket {} was emptied, dropped or replaced since this import began, and lacks records \
         that were imported; nothing more was imported: {}",
        plan.bucket,
        remedy(plan)
    );
    Ok(())
}

/// Fails if the bucket has lost records during this run.
pub(super) async fn check_unchanged(
    client: &Client,
    plan: &ImportPlan,
    progress: &Progress,
) -> anyhow::Result<()> {
    ensure!(
        Generation::of(client, &plan.bucket).await? == progress.generation,
        "bucket {} was emptied or dropped during the import, and lacks records that were \
         imported: {}",
        plan.bucket,
        remedy(plan)
    );
    Ok(())
}

fn remedy(plan: &ImportPlan) -> &'static str {
    if plan.depends_on_age() && plan.document().is_none() {
        "records that the bucket still has would count twice, so first delete them, or empty the \
         bucket. Then run the command with --restart to import all records again"
    } else {
        "run the command with --restart to import all records again"
    }
}
