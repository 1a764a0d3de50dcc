//! What the person on call types: short commands on a node, the shell, and the advice of `status`.

use std::process::{Output, Stdio};

use anyhow::ensure;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::in_memory;
use runtime::config::Config;
use starling_tests::cluster::{Cluster, starling, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_shell_runs_on_any_cluster_and_the_overviews_fit_80_columns() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    let url = [("STARLING_URL", cluster.url())];
    let key = "k".repeat(200);
    let lines = format!(
        "bucket create visits --kind counter\n{}",
        format!("incr visits {key}\n").repeat(50)
    );
    let shell = run("shell", &url, &format!("{lines}get visits {key}\n")).await?;
    ensure!(
        shell.status.success() && shell.stdout.ends_with(b"50\n"),
        "{shell:?}"
    );
    let shell = run("shell", &url, "\\kill 1\nstatus\n").await?;
    ensure!(
        shell.status.code() == Some(1) && shell.stdout.starts_with(b"cluster"),
        "{shell:?}"
    );
    let top = until("the key is hot", async || {
        run("shell", &url, &lines).await.ok()?;
        let top = cluster.run_line("top").await.ok()?;
        top.out.contains("kkk").then_some(top.out)
    });
    let shown = top.await? + &cluster.run_line("status").await?.out;
    ensure!(
        shown.lines().all(|line| line.chars().count() <= 80),
        "{shown}"
    );
    cluster
        .run_line("status --wide")
        .await?
        .expect(0, &["ADDRESS", "layout"])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_needs_no_option_on_a_node_and_advises_no_dead_seed() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(in_memory()).await?;
    let config = Config::load(cluster.nodes()[0].config_file().as_ref())?;
    let on_node = [
        ("STARLING_LISTEN_QUIC", config.listen.quic.to_string()),
        ("STARLING_TLS_CA", config.tls.ca.display().to_string()),
        ("STARLING_TLS_CERT", config.tls.cert.display().to_string()),
        ("STARLING_TLS_KEY", config.tls.key.display().to_string()),
    ];
    let status = run("status", &on_node, "").await?;
    ensure!(status.status.success(), "{status:?}");
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;
    let status = until("there is no majority", async || {
        let status = cluster.run_line("status").await.ok()?;
        status.out.contains("no majority").then_some(status.out)
    });
    let status = status.await?;
    ensure!(
        status.contains("Next: start those nodes") && !status.contains("--seed"),
        "{status}"
    );
    let of_dead_seed = format!("status --seed {} --timeout 1s", cluster.nodes()[1].quic());
    for variables in [&on_node[..], &[("STARLING_URL", cluster.url())]] {
        let followed = run(&of_dead_seed, variables, "").await?;
        ensure!(followed.status.code() == Some(3), "{followed:?}");
    }
    cluster.node(1).start()?;
    cluster.node(2).start()?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_option_overrides_the_certificate_in_a_url() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory()).await?;
    let mut variables = vec![("STARLING_URL", cluster.url())];
    for seed in ["", " --seed 127.0.0.1:1"] {
        let line = format!("status --cert /no/shop.pem --key /no/shop.key{seed}");
        let error = String::from_utf8(run(&line, &variables, "").await?.stderr)?;
        ensure!(error.contains("/no/shop."), "{error}");
    }
    variables.push(("STARLING_CERT", "/no/shop.pem".to_owned()));
    ensure!(run("status", &variables, "").await?.status.success());
    cluster.finish()
}

async fn run(line: &str, variables: &[(&str, String)], input: &str) -> anyhow::Result<Output> {
    let mut command = Command::new(starling()?);
    command
        .args(line.split(' '))
        .env_remove("STARLING_URL")
        .envs(variables.iter().cloned());
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut process = command.spawn()?;
    process
        .stdin
        .take()
        .unwrap()
        .write_all(input.as_bytes())
        .await?;
    Ok(process.wait_with_output().await?)
}
