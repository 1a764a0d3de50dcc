//! `doctor` finds what was planted, and its bundle has no secrets.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::ensure;
use tokio::process::Command;

use starling_tests::cluster::{Cluster, Options, starling, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_finds_planted_problems_and_bundles_no_data() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    for line in [
        "bucket create users",
        "bucket create pairs --n 2",
        "put users secret-key secret-value",
        "ring zone n2 zone-n1 --apply",
    ] {
        cluster.run_line(line).await?.expect(0, &[])?;
    }
    cluster.node(2).stop().await?;
    cluster.node(2).configure("[limits]\nsiblings = 5\n")?;
    cluster.node(2).start()?;
    cluster.wait_ready().await?;
    let data = cluster.nodes()[0].data_directory();
    fs::set_permissions(data, fs::Permissions::from_mode(0o755))?;
    fs::set_permissions(data.join("VERSION"), fs::Permissions::from_mode(0o644))?;
    let directory = cluster.directory();
    fs::create_dir(directory.join("backups"))?;
    let doctor = async |more: &str| {
        let script = format!("ulimit -n 500; \"$0\" doctor -c \"$1\" --backups backups {more}");
        let mut command = Command::new("sh");
        command
            .args(["-c", &script])
            .arg(starling()?)
            .arg(cluster.nodes()[0].config_file());
        let output = command
            .env("STARLING_NODE_ZOEN", "a")
            .current_dir(directory)
            .output()
            .await?;
        ensure!(output.status.code() == Some(2), "{output:?}");
        Ok(String::from_utf8(output.stdout)?)
    };
    let out = until("the zone has changed", async || {
        doctor("").await.ok().filter(|output| {
            let settled = [
                "zone zone-n1 is down",
                "n3; 64 at n1, n2",
                "ok       health",
            ];
            settled.iter().all(|text| output.contains(text))
        })
    })
    .await?;
    for found in [
        "open files: a process may open 500",
        "STARLING_NODE_ZOEN names no key",
        "limits.siblings is 5 at n3; 64 at n1, n2",
        "Next: starling access audit",
        "is open to all users of this machine",
        "problem  backups",
        "ok       UDP ports",
        "ok       versions",
    ] {
        ensure!(out.contains(found), "{found} is missing from {out}");
    }
    ensure!(!out.contains("when zone zone-n3"), "{out}");
    doctor("--bundle bundle.json").await?;
    let bundle = fs::read_to_string(directory.join("bundle.json"))?;
    ensure!(bundle.contains("starling_ready 1") && bundle.contains("\"node.zone\""));
    ensure!(!bundle.contains("secret-") && !bundle.contains("PRIVATE KEY"));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advice_for_stopped_nodes_is_to_start_them() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let info = cluster.run_line("node info n1").await?;
    info.expect(0, &["is valid until 2"])?;
    for at in 0..cluster.nodes().len() {
        cluster.node(at).stop().await?;
    }
    let status = cluster.run_line("status").await?;
    ensure!(
        status.err.matches("systemctl start").count() == 1,
        "{status:?}"
    );
    let doctor = Command::new(starling()?)
        .args(["doctor", "-c"])
        .arg(cluster.nodes()[0].config_file())
        .output()
        .await?;
    let out = String::from_utf8(doctor.stdout)?;
    ensure!(
        out.contains("systemctl start starling") && !out.contains("ufw"),
        "{out}"
    );
    cluster.finish()
}
