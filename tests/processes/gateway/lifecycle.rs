//! The process of a gateway: renewed certificates, readiness, and SIGTERM.

use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use super::watches::Events;
use super::{TOKEN, http, start};
use starling_node::authority::{CertificateFiles, Validity};
use starling_tests::cluster::{Cluster, fetch, starling, until};

/// Starts `starling gateway` in the cluster's directory. Returns its URL too.
pub(super) async fn spawn(
    cluster: &Cluster,
    user: &CertificateFiles,
    options: &str,
) -> anyhow::Result<(Child, String)> {
    spawn_with(cluster, user, options, Vec::new()).await
}

/// Does the same with some environment variables.
pub(super) async fn spawn_with(
    cluster: &Cluster,
    user: &CertificateFiles,
    options: &str,
    variables: Vec<(OsString, OsString)>,
) -> anyhow::Result<(Child, String)> {
    fs::write(cluster.directory().join("token"), TOKEN)?;
    let mut command = Command::new(starling()?);
    command.args("gateway --listen 127.0.0.1:0 --token-file token".split(' '));
    command
        .envs(variables)
        .args(options.split_whitespace())
        .args(["--seed", &cluster.url_as(user)]);
    let mut gateway = command
        .current_dir(cluster.directory())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(gateway.stdout.take().unwrap()).lines();
    let line = lines.next_line().await?.context("it has ended")?;
    Ok((gateway, line.trim_start_matches("listening on ").to_owned()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_outlives_a_certificate_that_was_renewed_and_is_unready_without_that()
-> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("b", "register").await?;
    let directory = cluster.directory();
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let issue = |validity| {
        cluster
            .certificates()
            .authority()
            .issue_client("web", validity)
    };
    let new_tls = || {
        let tls = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        fs::write(directory.join("tls.key"), tls.signing_key.serialize_pem())?;
        fs::write(directory.join("tls.pem"), tls.cert.pem())?;
        let roots = [reqwest::Certificate::from_der(tls.cert.der())?];
        anyhow::Ok(
            reqwest::Client::builder()
                .no_proxy()
                .tls_certs_only(roots)
                .build()?,
        )
    };
    let first = new_tls()?;
    let short = issue(Validity::days(now() - Duration::from_secs(86_400 - 20), 1))?;
    let user = short.save(directory, "web")?;
    let (_gateway, url) = spawn(&cluster, &user, "--tls-cert tls.pem --tls-key tls.key").await?;
    let (_neglected, other) = spawn(&cluster, &short.save(directory, "neglected")?, "").await?;
    let mut events = Events::open(
        first
            .get(format!("{url}/v1/buckets/b/watch?key=k"))
            .bearer_auth(TOKEN),
    )
    .await?;
    events.catch_up().await?;

    let renewed = issue(Validity::days(now(), 60))?;
    fs::write(&user.certificate, renewed.certificate)?;
    fs::write(&user.private_key, renewed.private_key)?;
    let second = new_tls()?;
    for (url, status) in [(&other, 503), (&url, 200)] {
        let ask = async || {
            (second
                .get(format!("{url}/readyz"))
                .send()
                .await
                .ok()?
                .status()
                == status)
                .then_some(())
        };
        until(&format!("{url}/readyz answers {status}"), ask).await?;
    }
    second
        .put(format!("{url}/v1/buckets/b/keys/k?sort=1"))
        .bearer_auth(TOKEN)
        .send()
        .await?
        .error_for_status()?;
    while events.catch_up().await? != ["changed 1"] {}
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_sigterm_it_ends_its_watches_and_finishes_its_requests() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("b", "register").await?;
    let (mut gateway, url) = spawn(&cluster, &cluster.certificates().client("web")?, "").await?;
    let address: SocketAddr = url.trim_start_matches("http://").parse()?;
    let watch = http()?
        .get(format!("{url}/v1/buckets/b/watch"))
        .bearer_auth(TOKEN)
        .send()
        .await?;
    let (answers, mut request) = TcpStream::connect(address).await?.into_split();
    let head = format!(
        "PUT /v1/buckets/b/keys/k HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer \
         {TOKEN}\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n"
    );
    request.write_all(head.as_bytes()).await?;
    let mut lines = BufReader::new(answers).lines();
    ensure!(
        lines
            .next_line()
            .await?
            .is_some_and(|line| line.contains("100"))
    );

    let kill = format!("kill {}", gateway.id().context("it has ended")?);
    ensure!(
        Command::new("sh")
            .args(["-c", &kill])
            .status()
            .await?
            .success()
    );
    // A stream that is cut off is an error here.
    watch.bytes().await?;
    ensure!(fetch(address, "/readyz").await.is_err());
    request.write_all(b"late").await?;
    lines.next_line().await?;
    ensure!(
        lines
            .next_line()
            .await?
            .is_some_and(|line| line.contains("200"))
    );
    ensure!(gateway.wait().await?.success());
    ensure!(api.send("GET b/keys/k/raw", &[], "", 200).await?.body == b"late");
    cluster.finish()
}
