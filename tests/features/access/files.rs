//! Other users of the machine cannot read the files that hold keys and values.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};

use anyhow::ensure;
use tokio::process::Command;

use starling_tests::cluster::{Cluster, Options, starling};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stores_exports_and_backups_are_private_in_a_public_directory() -> anyhow::Result<()> {
    let options = Options {
        nodes: 1,
        ..Options::default()
    };
    let mut cluster = Cluster::start_uninitialised(options).await?;
    let node = cluster.node(0);
    node.kill()?;
    node.wipe()?;
    let data = node.data_directory().to_owned();
    fs::create_dir_all(&data)?;
    fs::set_permissions(&data, fs::Permissions::from_mode(0o755))?;
    node.set_launcher(["sh", "-c", "umask 0; exec \"$0\" \"$@\""].map(str::to_owned));
    node.start()?;
    node.wait_alive().await?;
    cluster.init(1).await?;
    cluster.wait_ready().await?;

    let mut shell = Command::new("sh");
    shell.args(["-ec", SCRIPT]).arg(starling()?);
    shell.env("STARLING_URL", cluster.url() + "&timeout=60s");
    let output = shell.current_dir(cluster.directory()).output().await?;
    ensure!(output.status.success(), "{output:?}");
    for directory in [
        data,
        cluster.directory().join("exports"),
        cluster.directory().join("backups"),
    ] {
        let open = open_to_others(&directory)?;
        ensure!(open.is_empty(), "{open:?}");
    }
    // A command that runs under a lease keeps the umask of its caller.
    ensure!(open_to_others(&cluster.directory().join("reports"))?.len() == 1);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_refused_in_the_directory_of_another_user() -> anyhow::Result<()> {
    let options = Options {
        nodes: 1,
        ..Options::default()
    };
    let cluster = Cluster::start(options).await?;
    let directory = cluster.directory().join("nightly");
    fs::create_dir(&directory)?;
    // Only root can give a directory away.
    if chown(&directory, Some(4_321), None).is_ok() {
        let refused = cluster.run_line("backup create nightly").await?;
        refused.expect(1, &["belongs to another user", "sudo -u '#4321'"])?;
        ensure!(fs::read_dir(&directory)?.next().is_none());
    }
    cluster.finish()
}

/// Returns the entries of a directory that the group or others may use. A closed folder protects
/// all that is in it.
fn open_to_others(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut open = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        // The store may just have removed a file.
        let Ok(metadata) = entry.metadata() else {
            continue;
        };
        if metadata.permissions().mode() & 0o077 != 0 {
            open.push(entry.path());
        }
    }
    Ok(open)
}

const SCRIPT: &str = r#"
    # A default ACL has the same effect.
    umask 0
    mkdir exports backups reports
    "$0" bucket create payroll --n 1
    "$0" put payroll ada 5000
    "$0" export payroll --output exports/payroll.jsonl
    "$0" get payroll ada --output exports/ada --session exports/session
    "$0" backup create backups
    "$0" bucket create jobs --kind strong --n 1
    "$0" lock jobs nightly -- touch reports/public
"#;
