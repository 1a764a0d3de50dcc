//! Replacing the authority and all certificates of a running cluster, as `docs/operate.md` says,
//! also after the loss of the authority's key.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};

use crate::examples::page::run;
use starling_tests::cluster::{Cluster, Options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_authority_of_a_running_cluster_is_replaced() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    cluster.client().await?.create_bucket("notes").await?;
    let authority = cluster.certificates().authority_file();
    let directory = authority.parent().context("it is in a directory")?;

    fs::remove_file(directory.join("ca.key"))?;
    create(&cluster, directory, &["ca", "--renew"]).await?;
    restart_all(&mut cluster, "both authorities").await?;

    create(&cluster, directory, &["node", "n1", "n2", "n3", "--renew"]).await?;
    create(&cluster, directory, &["client", "test", "--renew"]).await?;
    restart_all(&mut cluster, "renewed certificates").await?;
    let trusted = "an old authority is still trusted by";
    for command in ["status", "doctor"] {
        let out = cluster.run_line(command).await?.out;
        ensure!(out.contains(&format!("{trusted} n1, n2, n3")), "{out}");
    }

    let both = fs::read_to_string(&authority)?;
    let end = both.find(END).context("a certificate")? + END.len();
    ensure!(both[end..].contains(END), "the old authority is missing");
    fs::write(&authority, &both[..end])?;
    restart_all(&mut cluster, "the new authority alone").await?;
    let out = cluster.run_line("status").await?.out;
    ensure!(!out.contains(trusted), "{out}");
    cluster.finish()
}

#[tokio::test]
async fn one_command_creates_the_certificates_of_several_clients() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let script = "starling cert ca; starling cert client shop reports --days 1y
        starling cert show certs/shop.pem; starling cert show certs/reports.pem";
    let out = run(script, directory.path()).await?;
    ensure!(out.matches("client/reports").count() == 2, "{out}");
    Ok(())
}

#[tokio::test]
async fn a_renewal_and_cert_show_print_the_date_of_expiry() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    run("starling cert ca; starling cert node a", directory.path()).await?;
    // No certificate lasts beyond 7,000 years of 365 days from 1970.
    let script = "starling cert node a --renew --days 9000y
        rm certs/a.key; starling cert show certs/a.pem";
    let out = run(script, directory.path()).await?;
    ensure!(out.matches("valid until 8965-").count() == 2, "{out}");
    Ok(())
}

/// Runs `starling cert`.
async fn create(cluster: &Cluster, directory: &Path, arguments: &[&str]) -> anyhow::Result<()> {
    let directory = directory.display().to_string();
    let command = [&["cert"], arguments, &["--directory", &directory]].concat();
    let output = cluster.run(&command).await?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {error}");
    Ok(())
}

/// Restarts one node after the other. In between, a new client writes to all owners.
async fn restart_all(cluster: &mut Cluster, value: &str) -> anyhow::Result<()> {
    for at in 0..cluster.nodes().len() {
        cluster.node(at).stop().await?;
        cluster.node(at).start()?;
        cluster.wait_ready().await?;
        let notes = cluster.client().await?.bucket("notes");
        let put = notes.put(format!("{value}, {at}"), value.to_owned()).w(3);
        put.await.with_context(|| format!("{value}, node {at}"))?;
    }
    Ok(())
}

const END: &str = "-----END CERTIFICATE-----\n";

#[tokio::test]
async fn setup_writes_everything_or_nothing_and_replaces_no_key() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    for wrong in [
        "a a:7402",
        "a --client a",
        "a --client 'no name'",
        "a --client ../x",
    ] {
        let script = format!("! starling setup {wrong}; ls -A");
        let left = run(&script, directory.path()).await?;
        ensure!(left.is_empty(), "{wrong}: {left}");
    }
    run("starling setup a b c", directory.path()).await?;
    let key = directory.path().join("cluster/certs/ca.key");
    let first = fs::read(&key)?;
    let again = run("starling setup a b c", directory.path()).await;
    ensure!(again.is_err_and(|error| error.to_string().contains("is not empty")));
    ensure!(fs::read(&key)? == first);
    Ok(())
}

#[tokio::test]
async fn setup_does_not_take_a_second_client_or_zone_for_a_machine() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let script = "starling setup a b c --zones east west --client shop archivist >/dev/null
        ls cluster/nodes cluster/certs/archivist.pem";
    let out = run(script, directory.path()).await?;
    ensure!(out.ends_with("cluster/nodes:\na\nb\nc\n"), "{out}");
    Ok(())
}

#[tokio::test]
async fn setup_gives_each_node_on_loopback_its_own_http_port() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let script = "starling setup 127.0.0.1 127.0.0.2 127.0.0.3 >/dev/null
        grep -ho ':748[0-9]' cluster/nodes/*/starling.toml";
    let ports = run(script, directory.path()).await?;
    ensure!(ports.lines().eq([":7480", ":7481", ":7482"]), "{ports}");
    Ok(())
}
