//! `starling watch`.

use std::fs;

use anyhow::ensure;

use super::start;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_continues_from_its_file_and_refuses_bad_input() -> anyhow::Result<()> {
    let (cluster, client) = start().await?;
    let file = cluster.directory().join("cursors");
    let resumed = format!("watch numbers --once --cursor {}", file.display());
    let numbers = client.bucket("numbers");
    numbers.register(("a\n", "1")).set("\x1b[2J").w(3).await?;
    ensure!(cluster.run_line(&resumed).await?.out == "changed\ta\\n/1\t\\u{1b}[2J\n");
    ensure!(cluster.run_line(&resumed).await?.out.is_empty());
    numbers.delete(("a\n", "1")).w(3).await?;
    let json = cluster.run_line(&format!("{resumed} --json")).await?;
    json.expect(
        0,
        &[r#""event":"removed","key":"a\n""#, r#""event":"caught_up""#],
    )?;

    // A key's file is refused for the bucket before any partition is read, and stays usable.
    let of_key = cluster.directory().join("of-key");
    fs::write(&of_key, "")?;
    let line = |key| format!("watch numbers {key} --once --cursor {}", of_key.display());
    ensure!(cluster.run_line(&line("k")).await?.out.is_empty());
    let refused = cluster.run_line(&line("")).await?;
    ensure!(refused.out.is_empty());
    refused.expect(1, &["of-key", "belongs to another"])?;
    cluster.run_line(&line("k")).await?.expect(0, &[])?;

    let other = cluster.directory().join("other");
    fs::write(&other, "precious")?;
    for (line, code, says) in [
        (
            &*format!("watch numbers --cursor {}", other.display()),
            1,
            "holds no cursors",
        ),
        (
            &format!("watch numbers k --cursor {}", file.display()),
            1,
            "belongs to another",
        ),
        ("watch numbers k --sort 1 --once", 0, "removed\tk/1"),
        ("watch missing", 1, "does not exist"),
        ("watch numbers --share 2/2", 64, "WORKER/WORKERS"),
        ("watch numbers --share 0/17", 1, "at most 16"),
        ("watch numbers --keep 8d", 64, "7 days"),
        ("watch numbers -r 4", 1, "out of range"),
        ("bench --workload watch --keys 5 --count 20", 0, "watch"),
    ] {
        cluster.run_line(line).await?.expect(code, &[says])?;
    }
    ensure!(fs::read_to_string(other)? == "precious");
    cluster.finish()
}
