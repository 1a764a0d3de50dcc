//! Real libraries, unchanged, at two fronts. `make redis` installs them and runs these tests.

use std::path::Path;

use anyhow::{Context, ensure};
use tokio::process::Command;

use super::{Front, TOKEN, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make redis` runs it"]
async fn django_and_the_lock_of_redis_py_work() -> anyhow::Result<()> {
    run("python3", "django_and_locks.py").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make redis` runs it"]
async fn express_sessions_and_a_rate_limiter_work() -> anyhow::Result<()> {
    run("node", "express_and_limits.cjs").await
}

async fn run(interpreter: &str, script: &str) -> anyhow::Result<()> {
    let (cluster, first) = start(3).await?;
    let second = Front::start(&cluster).await?;
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("processes/redis/libraries");
    let status = Command::new(interpreter)
        .arg(folder.join(script))
        .args([&first, &second].map(|front| format!("redis://:{TOKEN}@{}/1", front.address)))
        .status()
        .await
        .context("run `make redis`")?;
    ensure!(status.success(), "{script} has failed");
    cluster.finish()
}
