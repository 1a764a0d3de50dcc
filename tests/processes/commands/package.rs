//! The Debian package with the binary that cargo built. It is installed into a temporary root. Its
//! systemd unit must be valid, and the command of the unit must start a node that notifies systemd.
//! An upgrade must keep the configuration.

use std::ffi::OsStr;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, ensure};
use tempfile::TempDir;
use tokio::net::UnixDatagram;
use tokio::process::{Child, Command};

use starling_tests::cluster::{Certificates, Engine, Node, PATIENCE, print_notice, starling};

#[tokio::test]
async fn the_installed_service_starts_and_notifies_systemd() -> anyhow::Result<()> {
    let directory = TempDir::new()?;
    let packages = directory.path().join("packages");
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut script = Command::new(repository.join("deploy/package.sh"));
    script.arg(starling()?).arg(&packages);
    // A test build may link a prebuilt RocksDB, which belongs to no Debian package.
    script.env("SHLIBDEPS_OPTION", "--ignore-missing-info");
    run(&mut script).await?;

    let Some(package) = find(&packages, ".deb")? else {
        return print_notice("SKIPPED the Debian package: dpkg-deb or dpkg-shlibdeps is missing");
    };
    let root = directory.path().join("root");
    ensure!(install(&package, &root).await?.contains("starling setup"));
    let credentials = root.join("etc/starling-backup/environment").metadata()?;
    ensure!(credentials.permissions().mode() & 0o777 == 0o600);
    verify_unit(&root).await?;
    ensure!(fs::read_to_string(root.join("etc/passwd"))?.starts_with("starling:"));
    ensure!(root.join("usr/share/man/man1/starling-get.1.gz").exists());
    ensure!(root.join("etc/starling-gateway/environment").exists());
    ensure!(root.join("etc/needrestart/conf.d/starling.conf").exists());
    complete(&root).await?;
    configure_for_systemd_254(directory.path(), &root).await?;
    serve(directory.path(), &root).await?;
    upgrade_and_purge(&package, &root).await?;

    let earlier = package_with_conffiles(directory.path()).await?;
    let root = directory.path().join("earlier-root");
    install(&earlier, &root).await?;
    upgrade_and_purge(&package, &root).await
}

#[tokio::test]
async fn make_install_installs_the_command_and_its_manual() -> anyhow::Result<()> {
    let prefix = TempDir::new()?;
    let mut make = Command::new("make");
    make.arg("install").arg("DESTDIR=");
    make.arg(format!("BINARY={}", starling()?.display()));
    make.arg(format!("PREFIX={}", prefix.path().display()));
    // Set by the `make` that runs this test.
    make.env_remove("MAKEFLAGS").env_remove("MAKELEVEL");
    make.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    run(&mut make).await?;
    let installed = prefix.path().join("bin/starling");
    let output = run(Command::new(installed).arg("--version")).await?;
    ensure!(output.starts_with("starling "), "{output}");
    let manual = prefix.path().join("share/man/man1/starling-get.1");
    ensure!(manual.exists(), "{} is missing", manual.display());
    Ok(())
}

/// Checks that an upgrade keeps the operator's files without a question, and a purge removes them.
async fn upgrade_and_purge(package: &Path, root: &Path) -> anyhow::Result<()> {
    for file in CONFIGURATION {
        fs::write(root.join(file), "# edited")?;
    }
    dpkg(root, "--install", package).await?;
    for file in CONFIGURATION {
        ensure!(fs::read_to_string(root.join(file))? == "# edited", "{file}");
    }
    dpkg(root, "--purge", "starling").await?;
    for file in CONFIGURATION {
        ensure!(!root.join(file).exists(), "{file} was not purged");
    }
    Ok(())
}

/// Builds a package that has the conffiles of 0.4.0, with other examples than today's.
async fn package_with_conffiles(directory: &Path) -> anyhow::Result<PathBuf> {
    let script = "umask 022; mkdir -p earlier/DEBIAN; cd earlier
                  printf 'Package: starling\\nVersion: 0.4.0\\nArchitecture: all\\n' >DEBIAN/control
                  for file; do
                      install -D -m 644 /dev/null $file; echo /$file >>DEBIAN/conffiles
                  done
                  dpkg-deb --root-owner-group --build . ../earlier.deb";
    let mut shell = Command::new("sh");
    shell.args(["-euc", script, "sh"]).args(CONFIGURATION);
    run(shell.current_dir(directory)).await?;
    Ok(directory.join("earlier.deb"))
}

/// Installs the package into a new root, and returns the output.
async fn install(package: &Path, root: &Path) -> anyhow::Result<String> {
    fs::create_dir_all(root.join("var/lib/dpkg/info"))?;
    fs::create_dir_all(root.join("var/lib/dpkg/updates"))?;
    fs::write(root.join("var/lib/dpkg/status"), "")?;
    dpkg(root, "--install", package).await
}

/// Runs dpkg without a terminal, and ignores dependencies.
async fn dpkg(root: &Path, action: &str, package: impl AsRef<OsStr>) -> anyhow::Result<String> {
    // Only root may install packages, so other users become root in a user namespace.
    let script = "[ $(id -u) = 0 ] || as_root='unshare --map-root-user'
                  ${as_root-} dpkg --root=\"$0\" --log=/dev/null --force-depends \\
                      --force-script-chrootless \"$@\" </dev/null";
    let mut shell = Command::new("sh");
    shell.args(["-euc", script]).arg(root);
    run(shell.arg(action).arg(package)).await
}

/// Checks the unit with `systemd-analyze`, including whether its command exists.
async fn verify_unit(root: &Path) -> anyhow::Result<()> {
    let units = root.join("usr/lib/systemd/system");
    // Every service depends on these targets, which are part of systemd's own package.
    for unit in ["sysinit", "basic", "shutdown", "network-online"] {
        fs::write(units.join(format!("{unit}.target")), "[Unit]\n")?;
    }
    let mut command = Command::new("systemd-analyze");
    command.args(["verify", "--man=no", "--root"]).arg(root);
    let output = match command
        .args([
            "starling.service",
            "starling-gateway.service",
            "starling-redis.service",
            "starling-backup.service",
            "starling-backup.timer",
        ])
        .output()
        .await
    {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return print_notice("SKIPPED systemd-analyze verify: not installed (apt: systemd)");
        }
        output => output?,
    };
    let complaints = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success() && complaints.is_empty(),
        "{complaints}"
    );
    Ok(())
}

/// Checks that a systemd that knows back-off gets the settings for it.
async fn configure_for_systemd_254(directory: &Path, root: &Path) -> anyhow::Result<()> {
    let script = "printf '#!/bin/sh\\necho systemd 254' >\"$0/systemd-sysusers\"
                  chmod +x \"$0/systemd-sysusers\"
                  PATH=$0:$PATH DPKG_ROOT=$1 \"$1/var/lib/dpkg/info/starling.postinst\" configure";
    run(Command::new("sh")
        .args(["-euc", script])
        .args([directory, root]))
    .await?;
    let drop_in = root.join("usr/lib/systemd/system/starling.service.d/back-off.conf");
    ensure!(fs::read_to_string(drop_in)?.contains("RestartSteps="));
    Ok(())
}

/// Checks that bash completes a subcommand.
async fn complete(root: &Path) -> anyhow::Result<()> {
    let script = "source \"$0\"; COMP_WORDS=(starling stat); COMP_CWORD=1
                  _starling starling stat starling; echo \"${COMPREPLY[@]}\"";
    let mut bash = Command::new("bash");
    bash.args(["-euc", script]);
    bash.arg(root.join("usr/share/bash-completion/completions/starling"));
    let completed = run(&mut bash).await?;
    ensure!(completed == "status\n", "{completed}");
    Ok(())
}

/// Starts the command of the unit with the configuration of a test node, reloads and stops it.
async fn serve(directory: &Path, root: &Path) -> anyhow::Result<()> {
    let certificates = Certificates::make(directory)?;
    let node = Node::new(directory, "n1", &certificates, Engine::default())?;
    fs::copy(node.config_file(), root.join("etc/starling/starling.toml"))?;

    let unit = fs::read_to_string(root.join("usr/lib/systemd/system/starling.service"))?;
    let line = unit
        .lines()
        .find_map(|line| line.strip_prefix("ExecStart="));
    let words = line
        .context("the unit has no ExecStart")?
        .split(' ')
        .map(|word| {
            let path = word.strip_prefix('/');
            path.map_or_else(|| PathBuf::from(word), |path| root.join(path))
        });
    let words: Vec<PathBuf> = words.collect();

    let manager = directory.join("notify");
    let socket = UnixDatagram::bind(&manager)?;
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]).env("NOTIFY_SOCKET", &manager);
    command.env("WATCHDOG_USEC", "1000000").kill_on_drop(true);
    let mut child = command.stderr(Stdio::piped()).spawn()?;
    // The log cannot be written, as after the end of a terminal.
    drop(child.stderr.take());

    wait_for("READY=1", &socket, &mut child).await?;
    wait_for("WATCHDOG=1", &socket, &mut child).await?;
    let pid = child.id().context("the node has exited")?.to_string();
    let reload = unit
        .lines()
        .find_map(|line| line.strip_prefix("ExecReload=-"));
    let mut shell = Command::new("sh");
    shell.args(["-c", reload.context("the unit has no ExecReload")?]);
    run(shell.env("MAINPID", &pid)).await?;
    run(Command::new("kill").args(["-USR1", &pid])).await?;
    run(Command::new("kill").args(["-TERM", &pid])).await?;
    wait_for("STOPPING=1", &socket, &mut child).await?;
    let status = tokio::time::timeout(PATIENCE, child.wait()).await??;
    ensure!(status.success(), "{status}");
    Ok(())
}

/// Reads the notifications of the node until it reports a state.
async fn wait_for(state: &str, socket: &UnixDatagram, child: &mut Child) -> anyhow::Result<()> {
    let mut message = [0; 1024];
    let heard = async {
        loop {
            let length = socket.recv(&mut message).await?;
            let text = String::from_utf8_lossy(&message[..length]);
            if text.lines().any(|line| line == state) {
                return anyhow::Ok(());
            }
        }
    };
    tokio::select! {
        heard = tokio::time::timeout(PATIENCE, heard) => heard.with_context(|| state.to_owned())?,
        ended = child.wait() => anyhow::bail!("the node exited before {state}: {}", ended?),
    }
}

/// Runs a command and returns its output.
async fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().await?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {stderr}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns the file in a directory whose name ends with `end`.
fn find(directory: &Path, end: &str) -> anyhow::Result<Option<PathBuf>> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.to_string_lossy().ends_with(end) {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

const CONFIGURATION: [&str; 4] = [
    "etc/starling/starling.toml",
    "etc/starling-backup/environment",
    "etc/starling-gateway/environment",
    "etc/starling-redis/environment",
];
