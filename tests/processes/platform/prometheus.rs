//! The alerts and the Grafana dashboard, with a real Prometheus.

use std::fs;
use std::net::SocketAddr;
use std::process::Stdio;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tokio::process::Command;

use super::output_of;
use crate::examples::page::root;
use starling_tests::cluster::{Cluster, Options, PATIENCE, Port, fetch, outside_program, until};

#[tokio::test]
async fn the_alerts_pass_their_tests_and_name_real_metrics_and_headings() -> anyhow::Result<()> {
    let rules = fs::read_to_string(root().join("deploy/prometheus/alerts.yaml"))?;
    let metrics = fs::read_to_string(root().join("docs/reference/metrics.md"))?;
    let words = rules.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    for name in words.filter(|word| word.starts_with("starling_")) {
        let histogram = name
            .strip_suffix("_bucket")
            .map(|it| format!("| `{it}` (histogram)"));
        ensure!(
            metrics.contains(&histogram.unwrap_or(format!("| `{name}`"))),
            "{name}"
        );
    }
    for rule in rules.split("- alert:").skip(1) {
        let (_, link) = rule.split_once("runbook_url: ").context("no link")?;
        let (file, heading) = link.split_once('#').context("no heading")?;
        let page = fs::read_to_string(root().join(file))?.to_lowercase();
        let page = page.replace(['`', '.'], "").replace(' ', "-");
        ensure!(
            page.contains(&format!("##-{}\n", heading.trim())),
            "{heading}"
        );
    }
    if let Some(promtool) = outside_program("promtool")? {
        let tests = root().join("deploy/prometheus/alerts_test.yaml");
        output_of(Command::new(promtool).args(["test", "rules"]).arg(tests)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_panel_has_data_and_a_killed_node_fires_alerts() -> anyhow::Result<()> {
    let Some(program) = outside_program("prometheus")? else {
        return Ok(());
    };
    let mut cluster = Cluster::start(Options::default()).await?;
    let directory = tempfile::tempdir()?;
    let port = Port::reserve()?;
    let rules = fs::read_to_string(root().join("deploy/prometheus/alerts.yaml"))?;
    fs::write(
        directory.path().join("alerts.yaml"),
        rules.replace("for: 1m", "for: 0s"),
    )?;
    let targets: Vec<_> = cluster.nodes().iter().map(|node| node.http()).collect();
    let config = json!({
        "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
        "rule_files": ["alerts.yaml"],
        "scrape_configs": [{ "job_name": "starling", "static_configs": [{ "targets": targets }] }],
    });
    fs::write(directory.path().join("prometheus.yml"), config.to_string())?;
    let mut command = Command::new(program);
    command
        .arg(format!("--web.listen-address={}", port.address()))
        .current_dir(&directory);
    let _server = command.stderr(Stdio::null()).kill_on_drop(true).spawn()?;
    let has_data = async |query: &str| has_data(port.address(), query).await;

    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    let users = client.bucket("users");
    // First, so that the requests are counted by nodes that are scraped.
    cluster.node(2).kill()?;
    users.put("ada", "Ada").timeout(PATIENCE).await?;
    ensure!(users.get("ada").await?.siblings() == ["Ada"]);
    ensure!(users.get("ada").r(7).await.is_err() && users.counter("ada").add(1).await.is_err());
    let dashboard: Value =
        serde_json::from_slice(&fs::read(root().join("deploy/prometheus/grafana.json"))?)?;
    let panels = dashboard["panels"].as_array().context("no panels")?;
    let short = std::time::Duration::from_secs(2);
    ensure!(users.get("ada").r(3).timeout(short).await.is_err());
    for target in panels
        .iter()
        .flat_map(|panel| panel["targets"].as_array())
        .flatten()
    {
        let query = target["expr"].as_str().context("no query")?;
        let query = query
            .replace("$job", "starling")
            .replace("$__rate_interval", "1m");
        until(&query, || has_data(&query)).await?;
    }
    for alert in ["NodeUnreachable", "MemberDown"] {
        let query = format!(r#"ALERTS{{alertname="Starling{alert}",alertstate="firing"}}"#);
        until(&query, || has_data(&query)).await?;
    }
    cluster.node(1).kill()?;
    until("the quorum is lost", || {
        has_data(r#"ALERTS{alertname="StarlingQuorumLost"}"#)
    })
    .await?;
    let (_, metrics) = fetch(cluster.node(0).http(), "/metrics").await?;
    ensure!(metrics.contains("starling_ready 1"));
    cluster.finish()
}

async fn has_data(server: SocketAddr, query: &str) -> Option<()> {
    let encoded: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let url = format!("http://{}/api/v1/query?query={encoded}", server);
    let answer = reqwest::Client::builder()
        .no_proxy()
        .build()
        .ok()?
        .get(url)
        .send()
        .await
        .ok()?;
    let answer: Value = serde_json::from_slice(&answer.bytes().await.ok()?).ok()?;
    answer["data"]["result"].get(0).map(drop)
}
