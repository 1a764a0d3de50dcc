//! Runs the commands of `docs/production.md`, loses the cluster, and rebuilds it as
//! `docs/backup.md` says. Each machine is a directory and a loopback address.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::ensure;

use super::page::{Page, root, run};
use starling_tests::cluster::{Port, outside_program};

/// Stands in for the machines and their service managers. The services end with the script.
const MACHINES: &str = r#"
work=$PWD
trap 'kill $(cat "$work/pids"); until has_stopped; do sleep 0.1; done' EXIT
has_stopped() { for lock in "$work"/*.log; do flock --nonblock "$lock" true || return 1; done; }
ssh() {
    machine=$work/$1
    shift
    for service in "" -gateway -redis -backup; do mkdir -p "$machine/etc/starling$service"; done
    cp -n "$deploy/systemd/backup.env" "$machine/etc/starling-backup/environment" || true
    eval "$(echo "$*" | sed "s|/etc/|$machine/etc/|g; s|/usr/share/starling|$deploy/prometheus|")"
}
sudo() { "$@"; }
chown() { shift; ls "$@" >/dev/null; }
systemctl() {
    if [ "$3" = starling-backup.timer ]; then (run_backup); return; fi
    (start_service "$3") </dev/null >"$machine.$3.log" 2>&1 & echo $! >>"$work/pids"
}
run_backup() {
    set -a
    eval "$(sed "s|/etc/|$machine/etc/|; s|127.0.0.1:7401|${machine##*/}|; s|s3://|$work/s3/|" \
        "$machine/etc/starling-backup/environment")"
    mkdir -p "$work/s3/backups"
    eval "$(sed -n 's|^ExecStart=/usr/bin/||p' "$deploy/systemd/starling-backup.service")"
}
start_service() {
    flock 1
    unset STARLING_URL
    if [ "$1" = starling ]; then
        export STARLING_NODE_DATA_DIR="$machine/data" STARLING_LISTEN_HTTP=localhost:0
        export STARLING_STORAGE_RESERVE=16MiB
        exec starling server -c "$machine/etc/starling/starling.toml"
    fi
    set -a
    eval "$(sed "s|/etc/|$machine/etc/|; s|127.0.0.1:7490|$gateway|; s|:7491|:0|" \
        "$machine/etc/$1/environment" | sed "s|127.0.0.1:6379|$front|")"
    exec starling "${1#starling-}" $OPTIONS
}
"#;

/// What the reader would see in the browser, and with a Redis client.
const USE_SERVERS: &str = r#"
curl --silent --show-error --fail --retry 100 --retry-delay 1 --retry-all-errors \
    -H "Authorization: Bearer $(cat gateway/token)" "http://$gateway/v1/buckets/carts"
until REDISCLI_AUTH=$(cat redis/token) valkey-cli -p "${front#*:}" SET lock:a 1 | grep OK; do
    sleep 1; [ $((waits += 1)) -lt 200 ]
done
starling keys redis-0-strong
"#;

/// A last backup, and then the loss of all machines.
const LOSE_CLUSTER: &str = r#"
starling access limit shop --requests 500 --bytes 20MB
starling map update carts saved-cart 'incr milk 2'
starling backup create "$work/s3/backups/shop"
starling access list >"$work/rules"
cp backup.key "$work/first.key"
unset STARLING_URL STARLING_BACKUP_KEY_FILE
kill $(cat "$work/pids"); until has_stopped; do sleep 0.1; done
rm -r "$work"/127.0.0.* "$work/pids"
"#;

/// The reader runs the commands that the restore has printed.
const GRANT_AGAIN: &str = r#" 2>"$work/said"
eval "$(grep '^  starling access' "$work/said")"
starling access list | cmp - "$work/rules"
(. ./shop.env && starling keys carts)
"#;

/// The timer's machine keeps its key, also if the page is repeated with another one.
const KEEP_KEYS: &str = r#"
cmp backup.key "$work/first.key"
echo another >backup.key
"#;

#[tokio::test]
async fn the_way_to_production_and_back_from_a_loss_works_as_printed() -> anyhow::Result<()> {
    let Some(programs) = outside_program("promtool")?.zip(outside_program("valkey-cli")?) else {
        return Ok(());
    };
    let page = Page::read("docs/production.md")?;
    let blocks = page.blocks().into_iter().map(|block| block.text);
    let mut commands = blocks.collect::<Vec<_>>().join("\n");
    commands += &format!("{USE_SERVERS}{LOSE_CLUSTER}{}", recovery(&page)?);
    let mut ports = Vec::new();
    for number in 1..=3 {
        let port = Port::reserve_at(Ipv4Addr::new(127, 0, 0, number).into())?;
        commands = commands.replace(&format!("kv-{number}.example"), &port.address().to_string());
        ports.push(port);
    }
    // A cluster that never forms must fail the script, so that its nodes are stopped.
    let commands = commands.replace("sleep 2;", "sleep 2; [ $((waits += 1)) -lt 100 ];");
    let (gateway, front) = (Port::reserve()?, Port::reserve()?);
    let variables = variables(gateway.address(), front.address(), programs.into());
    let script = format!("{variables}{MACHINES}{commands}");
    let directory = tempfile::tempdir()?;
    let out = run(&script, directory.path()).await?;
    ensure!(
        out.contains("SUCCESS") && out.contains(r#""kind":"map""#) && out.contains("lock:a"),
        "{out}"
    );
    ensure!(out.lines().any(|line| line == "saved-cart"), "{out}");
    for repository in ["backups", "s3/backups/shop"] {
        ensure!(fs::read_dir(directory.path().join(repository))?.count() > 0);
    }
    Ok(())
}

/// Returns the manual's commands for recovering a lost cluster, as one script.
fn recovery(production: &Page) -> anyhow::Result<String> {
    let start = production.block("2. Start the nodes", "sh")?;
    let page = Page::read("docs/backup.md")?;
    let [restore, back_up] = page.blocks_below("The cluster is lost")?[..] else {
        anyhow::bail!("the section must have two blocks");
    };
    let [restore, back_up] = [restore, back_up].map(|block| {
        let commands = block.text.replace("$ ", "");
        commands.replace("s3://", "$work/s3/")
    });
    let [key, timer] = production.blocks_below("6. Take a backup")?[..] else {
        anyhow::bail!("the step must have two blocks");
    };
    let (key, timer) = (key.text.lines().next().unwrap(), timer.text);
    Ok(format!(
        "{start}\n{restore}{GRANT_AGAIN}{back_up}\n{key}\n{timer}{KEEP_KEYS}{timer}\n\
         cmp \"$machine/etc/starling-backup/backup.key\" \"$work/first.key\"\n"
    ))
}

fn variables(gateway: SocketAddr, front: SocketAddr, programs: [PathBuf; 2]) -> String {
    let folders = programs.map(|program| program.with_file_name("").display().to_string());
    format!(
        "gateway={gateway} front={front} deploy='{}' PATH=\"$PATH:{}\"\n",
        root().join("deploy").display(),
        folders.join(":")
    )
}
