//! Checks that each fault has its effect. Otherwise faults without any effect would let all tests
//! pass.

use std::fs;
use std::io::ErrorKind;
use std::net::UdpSocket;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};

use crate::chaos::is_inside;
use starling_tests::netns::{Disk, Endpoint, Links, Network, WallClocks};

#[test]
fn a_cut_drops_the_packets_of_one_direction() -> anyhow::Result<()> {
    if !is_inside("fault_effects::a_cut_drops_the_packets_of_one_direction")? {
        return Ok(());
    }
    let mut network = Network::make(2)?;
    ensure!(
        can_reach_clients(&network)?,
        "a packet was lost without a fault"
    );
    let mut links = Links::default();
    links.cut(Endpoint::Clients, Endpoint::Node(0));
    links.cut(Endpoint::Node(1), Endpoint::Clients);
    network.set(&links)?;
    ensure!(
        can_reach_clients(&network)?,
        "the cut affects the other direction or another node"
    );
    links.cut(Endpoint::Node(0), Endpoint::Clients);
    network.set(&links)?;
    ensure!(!can_reach_clients(&network)?, "a packet passed the cut");
    network.set(&Links::default())?;
    ensure!(
        can_reach_clients(&network)?,
        "a packet was lost after the cut was healed"
    );
    Ok(())
}

#[test]
fn a_full_disk_refuses_writes_until_space_is_freed() -> anyhow::Result<()> {
    if !is_inside("fault_effects::a_full_disk_refuses_writes_until_space_is_freed")? {
        return Ok(());
    }
    let disk = Disk::make(Path::new("/run/disks/n1"))?;
    let old = disk.path().join("old");
    let new = disk.path().join("new");
    fs::write(&old, [1; 100_000])?;
    disk.fill()?;
    let error = fs::write(&new, [2; 100_000])
        .err()
        .context("the full disk accepted a write")?;
    ensure!(error.kind() == ErrorKind::StorageFull, "{error}");
    ensure!(fs::read(&old)? == [1; 100_000], "existing data was lost");
    disk.restore_size()?;
    fs::write(&new, [2; 100_000]).context("a write was refused after space was freed")
}

#[test]
fn a_wrong_clock_affects_one_node_only() -> anyhow::Result<()> {
    if !is_inside("fault_effects::a_wrong_clock_affects_one_node_only")? {
        return Ok(());
    }
    // The main test reports that the library is missing.
    let Some(clocks) = WallClocks::find(Path::new("/run/clocks"))? else {
        return Ok(());
    };
    clocks.set("n1", 300)?;
    let ahead = seconds(&clocks, "n1")? - seconds(&clocks, "n2")?;
    ensure!((298..=302).contains(&ahead), "{ahead} s ahead");
    clocks.set("n1", -300)?;
    let ahead = seconds(&clocks, "n1")? - seconds(&clocks, "n2")?;
    ensure!((-302..=-298).contains(&ahead), "{ahead} s ahead");
    clocks.remove_stale_files()
}

/// Sends a packet from the first node to the clients, and returns whether it arrives.
fn can_reach_clients(network: &Network) -> anyhow::Result<bool> {
    let socket = UdpSocket::bind((Endpoint::Clients.address(), 0))?;
    socket.set_read_timeout(Some(Duration::from_secs(1)))?;
    let address = socket.local_addr()?;
    let to = address.ip();
    let port = address.port();
    let mut words = network.launcher(0);
    words.extend(["bash", "-c"].map(Into::into));
    words.push(format!("echo heard >/dev/udp/{to}/{port}").into());
    let (program, arguments) = words.split_first().context("an empty command")?;
    ensure!(Command::new(program).args(arguments).status()?.success());
    Ok(socket.recv(&mut [0; 16]).is_ok())
}

/// Returns the Unix time that a process of a node sees, in seconds.
fn seconds(clocks: &WallClocks, node: &str) -> anyhow::Result<i64> {
    let environment = clocks.environment(node);
    let output = Command::new("date").arg("+%s").envs(environment).output()?;
    let text = String::from_utf8(output.stdout)?;
    text.trim().parse().context("`date` printed no number")
}
