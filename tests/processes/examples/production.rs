//! Runs the commands of `docs/production.md`. Each machine is a directory and a loopback address.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::{Context, ensure};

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
    mkdir -p "$machine/etc/starling" "$machine/etc/starling-gateway"
    eval "$(echo "$*" | sed "s|/etc/|$machine/etc/|g; s|/usr/share/starling|$packaged|")"
}
sudo() { "$@"; }
chown() { shift; ls "$@" >/dev/null; }
systemctl() { (start_service "$3") </dev/null >"$machine.$3.log" 2>&1 & echo $! >>"$work/pids"; }
start_service() {
    flock 1
    unset STARLING_URL
    if [ "$1" = starling ]; then
        export STARLING_NODE_DATA_DIR="$machine/data" STARLING_LISTEN_HTTP=localhost:0
        export STARLING_STORAGE_RESERVE=16MiB
        exec starling server -c "$machine/etc/starling/starling.toml"
    fi
    set -a
    eval "$(sed "s|/etc/|$machine/etc/|; s|127.0.0.1:7490|$gateway|" \
        "$machine/etc/$1/environment")"
    exec starling gateway $OPTIONS
}
"#;

/// What the reader would see in the browser.
const USE_GATEWAY: &str = r#"
curl --silent --show-error --fail --retry 100 --retry-delay 1 --retry-all-errors \
    -H "Authorization: Bearer $(cat gateway/token)" "http://$gateway/v1/buckets/carts"
"#;

#[tokio::test]
async fn the_way_to_production_works_as_printed() -> anyhow::Result<()> {
    let Some(promtool) = outside_program("promtool")? else {
        return Ok(());
    };
    let page = Page::read("docs/production.md")?;
    let blocks = page.blocks().into_iter().map(|block| block.text);
    let mut commands = blocks.collect::<Vec<_>>().join("\n");
    let mut ports = Vec::new();
    for number in 1..=3 {
        let port = Port::reserve_at(Ipv4Addr::new(127, 0, 0, number).into())?;
        commands = commands.replace(&format!("kv-{number}.example"), &port.address().to_string());
        ports.push(port);
    }
    // A cluster that never forms must fail the script, so that its nodes are stopped.
    let commands = commands.replace("sleep 2;", "sleep 2; [ $((waits += 1)) -lt 100 ];");
    let gateway = Port::reserve()?;
    let variables = variables(gateway.address(), &promtool)?;
    let script = format!("{variables}{MACHINES}{commands}{USE_GATEWAY}");
    let directory = tempfile::tempdir()?;
    let out = run(&script, directory.path()).await?;
    ensure!(
        out.contains("SUCCESS") && out.contains(r#""kind":"map""#),
        "{out}"
    );
    ensure!(fs::read_dir(directory.path().join("backups"))?.count() > 0);
    Ok(())
}

fn variables(gateway: SocketAddr, promtool: &Path) -> anyhow::Result<String> {
    let programs = promtool.parent().context("promtool is in a directory")?;
    Ok(format!(
        "gateway={gateway} packaged='{}' PATH=\"$PATH:{}\"\n",
        root().join("deploy/prometheus").display(),
        programs.display()
    ))
}
