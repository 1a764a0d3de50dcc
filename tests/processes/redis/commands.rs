//! The commands of `starling` on the keys of a front.

use std::fs;

use anyhow::ensure;

use super::transactions::run;
use super::{Front, start};

const KEYS: &str = "SET visits 10 EX 1000 = +OK; INCR visits = :11; HSET cart tea 2 = :1; \
                    ZADD window 1.5 ada = :1; RPUSH recent b a = :2; SADD lock:set x = :1";
const READS: &str = "GET visits = 11; HGET cart tea = 2; ZSCORE window ada = 1.5; \
                     LRANGE recent 0 -1 = [b a]; SMEMBERS lock:set = [x]; PERSIST visits = :1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_are_shown_exported_and_imported_as_redis_has_them() -> anyhow::Result<()> {
    let (cluster, front) = start(1).await?;
    let mut redis = front.connect().await?;
    run(&mut redis, "", KEYS).await?;
    fs::write(
        cluster.directory().join("bad"),
        "{\"key\":\"k\",\"type\":\"set\",\"value\":[\"x\"]}\n{}",
    )?;
    let import = "import keys.jsonl --bucket redis-1 --redis";
    for (line, code, shows) in [
        (
            "get redis-0 visits --redis",
            0,
            &["11\n", "string, expires in 1"][..],
        ),
        (
            "get redis-0 lock:set --redis --json",
            0,
            &[r#""type":"set","v":1,"value":["x"]"#],
        ),
        ("get redis-0 cart --redis", 0, &["tea\t2\n"]),
        ("get redis-7 cart --redis", 1, &["no such key"]),
        ("get carts cart --redis", 64, &["such as redis-0"]),
        (
            "watch redis-0 --redis --once",
            0,
            &["changed\twindow\tzset\tno expiry\tada\t1.5\n"],
        ),
        (
            "export redis-0 --redis -o keys.jsonl",
            0,
            &["exported 5 keys"],
        ),
        ("export redis-0 --redis -o keys.jsonl", 1, &["--overwrite"]),
        (
            "import bad --bucket redis-1 --redis",
            1,
            &["nothing was imported: line 2"],
        ),
        (import, 0, &["5 keys imported"]),
        (import, 0, &["0 errors"]),
        ("export redis-0 --redis -o keys.jsonl.gz", 0, &[]),
        (
            "import keys.jsonl.gz --bucket redis-2 --redis",
            0,
            &["5 keys imported"],
        ),
    ] {
        cluster.run_line(line).await?.expect(code, shows)?;
    }
    run(
        &mut redis,
        "",
        &format!("SELECT 1 = +OK; DBSIZE = :5; {READS}; INCR visits = :12"),
    )
    .await?;
    cluster
        .run_line(import)
        .await?
        .expect(1, &["visits has another value"])?;
    cluster
        .run_line(&format!("{import} --replace"))
        .await?
        .expect(0, &[])?;
    run(&mut redis, "", READS).await?;
    ensure!(
        !cluster
            .run_line("bucket list")
            .await?
            .out
            .contains("redis-7")
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_restored_beside_a_front_that_has_only_started() -> anyhow::Result<()> {
    let (lost, front) = start(1).await?;
    run(&mut front.connect().await?, "", KEYS).await?;
    let repository = tempfile::tempdir()?;
    let repository = repository.path().display();
    let created = lost
        .run_line(&format!("backup create {repository}"))
        .await?;
    created.expect(0, &["the repository is not encrypted"])?;
    lost.finish()?;

    let restore = format!("restore {repository}");
    let (cluster, front) = start(1).await?;
    cluster.run_line(&restore).await?.expect(0, &[])?;
    run(&mut front.connect().await?, "", READS).await?;
    cluster.run_line(&restore).await?.expect(1, &["has keys"])?;

    // A front with other prefixes would not find the restored locks.
    let mut other = Front::start_with(&cluster, "", "--name other --strong job:").await?;
    let into = format!("{restore} --bucket redis-settings --into other-settings");
    cluster.run_line(&into).await?.expect(0, &[])?;
    ensure!(!other.process.wait().await?.success());
    cluster.finish()
}
