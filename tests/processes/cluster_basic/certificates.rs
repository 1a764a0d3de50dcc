//! Certificates that are renewed, expire or lose their trust while the nodes run.

use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};

use starling::ErrorKind;
use starling_node::authority::Validity;
use starling_tests::cluster::{Cluster, Engine, Node, Options, Signal, fetch, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_nodes_take_over_renewed_certificates() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let first = certificate_end(&cluster.nodes()[0])
        .await
        .context("a metric")?;
    cert(&cluster, "ca --renew").await?;
    for node in cluster.nodes() {
        logged(node, "renewed certificates", 1).await?;
    }
    cert(&cluster, "node n1 n2 n3 --renew --days 20").await?;
    for node in cluster.nodes() {
        logged(node, "renewed certificates", 2).await?;
        let what = format!("{} reports the new end", node.name());
        until(&what, || async move {
            certificate_end(node).await.filter(|end| *end < first)
        })
        .await?;
        let (status, text) = fetch(node.http(), "/readyz").await?;
        ensure!(status == 200 && text.contains("certificate"), "{text}");
    }
    // New connections prove the new certificates to clients that trust both authorities.
    cluster.client().await?.create_bucket("users").await?;
    let status = cluster.run_line("status").await?;
    ensure!(status.code == 0, "{}", status.err);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_renewal_is_reported_and_tried_until_it_loads() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory(1)).await?;
    let node = &cluster.nodes()[0];
    let renew = |validity| {
        let certificates = cluster.certificates();
        let directory = certificates.authority_file().with_file_name("");
        let authority = certificates.authority();
        authority.renew_certificate(&directory, "n1", validity)?;
        node.signal(Signal::Hangup)
    };
    // On a slow machine the certificate may expire before the node reads it.
    for seconds in [2, 10, 60] {
        renew(Validity::days(now()? + Duration::from_secs(seconds), 0))?;
        let is_refused = |text: &str| text.contains("cannot be used");
        let text = ready_when(node, |_, text| text.contains("expire") || is_refused(text)).await?;
        if text.contains("expire") {
            break;
        }
    }
    let text = ready_when(node, |status, _| status == 503).await?;
    ensure!(text.contains("expired at"), "{text}");

    // It becomes valid in 3 s, and after that no file changes.
    renew(Validity::days(now()? + DAY + Duration::from_secs(3), 60))?;
    ready_when(node, |status, text| {
        status == 200 && !text.contains("certificate")
    })
    .await?;
    cluster.client().await?.create_bucket("users").await?;

    renew(Validity::days(now()? + 2 * DAY, 60))?;
    let text = ready_when(node, |_, text| text.contains("not valid before")).await?;
    ensure!(text.starts_with("ready"), "{text}");
    logged(node, "SIGHUP: reloading", 3).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_connection_with_a_leaked_key_ends_with_its_authority() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory(3)).await?;
    let authority = cluster.certificates().authority_file();
    let reload = async |times| {
        for node in cluster.nodes() {
            node.signal(Signal::Hangup)?;
            logged(node, "renewed certificates", times).await?;
        }
        anyhow::Ok(())
    };
    cert(&cluster, "ca --renew").await?;
    reload(1).await?;
    let leaked = cluster.client().await?;
    leaked.create_bucket("users").await?;
    let stolen = leaked.bucket("users");
    for key in 0..20 {
        stolen.put(key.to_string(), "before").await?;
    }

    let old = "certificate of an old authority: admin/test";
    let status = cluster.run_line("status").await?;
    ensure!(
        status.out.contains(&format!("{old}, n1, n2, n3")),
        "{}",
        status.out
    );

    cert(&cluster, "node n1 n2 n3 --renew").await?;
    cert(&cluster, "client test --renew").await?;
    reload(2).await?;
    until(
        "only the client that is still connected is named",
        async || {
            let doctor = cluster.run_line("doctor").await.ok()?;
            doctor.out.contains(&format!("{old}\n")).then_some(())
        },
    )
    .await?;
    let users = cluster.client().await?.bucket("users");
    let both = fs::read_to_string(&authority)?;
    let second = both.rfind("-----BEGIN").context("a certificate")?;
    fs::write(&authority, &both[..second])?;
    reload(3).await?;

    for node in cluster.nodes() {
        logged(node, "admin/test is no longer accepted", 1).await?;
    }
    // The connections between the nodes had the old certificates too, and are opened again.
    for key in 0..20 {
        users.put(format!("new {key}"), "after").await?;
    }
    let refused = stolen.put("0", "after").await.err().context("it writes")?;
    ensure!(refused.kind() == ErrorKind::Denied, "{refused}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_certificates_of_the_authority_and_of_clients_are_warned_of() -> anyhow::Result<()> {
    let cluster = Cluster::start(in_memory(1)).await?;
    let node = &cluster.nodes()[0];
    cert(&cluster, "ca --renew --days 10").await?;
    cert(&cluster, "node n1 --renew").await?;
    cert(&cluster, "client test --renew --days 20").await?;
    node.signal(Signal::Hangup)?;
    ready_when(node, |_, text| text.contains("of the authority")).await?;
    logged(node, "of the authority", 1).await?;
    let end = certificate_end(node).await.context("a metric")?;
    ensure!(end <= (now()? + 10 * DAY).as_secs());

    let status = cluster.run_line("status").await?;
    ensure!(status.code == 0, "{}{}", status.out, status.err);
    for text in [&status.out, &status.err] {
        let is_complete = text.contains("of the authority") && text.contains("of admin/test");
        ensure!(is_complete, "{text}");
    }
    cluster.finish()
}

fn in_memory(nodes: usize) -> Options {
    Options {
        nodes,
        engine: Engine::Memory,
        ..Options::default()
    }
}

fn now() -> anyhow::Result<Duration> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?)
}

/// Runs `starling cert` in the directory of the cluster's authority.
async fn cert(cluster: &Cluster, arguments: &str) -> anyhow::Result<()> {
    let directory = cluster.certificates().authority_file().with_file_name("");
    let line = format!("cert {arguments} --directory {}", directory.display());
    let output = cluster.run_line(&line).await?;
    ensure!(output.code == 0, "{line}: {}", output.err);
    Ok(())
}

/// Waits until the status and the text of `/readyz` meet a condition, and returns the text.
async fn ready_when(node: &Node, is_met: impl Fn(u16, &str) -> bool) -> anyhow::Result<String> {
    until("/readyz changes", || async {
        let (status, text) = fetch(node.http(), "/readyz").await.ok()?;
        is_met(status, &text).then_some(text)
    })
    .await
}

async fn logged(node: &Node, text: &str, times: usize) -> anyhow::Result<()> {
    let what = format!("{} logs {text:?} {times} times", node.name());
    until(&what, || async move {
        let log = node.log().ok()?;
        (log.matches(text).count() >= times).then_some(())
    })
    .await
}

/// Returns when the certificate of a node ends, in seconds since the Unix epoch.
async fn certificate_end(node: &Node) -> Option<u64> {
    let (_, metrics) = fetch(node.http(), "/metrics").await.ok()?;
    let mut lines = metrics.lines();
    let line = lines.find(|line| line.starts_with("starling_certificate_end_seconds"))?;
    line.split_whitespace().last()?.parse().ok()
}

const DAY: Duration = Duration::from_secs(24 * 3_600);
