//! Injects faults into real nodes. It is given the complete set of active faults and changes
//! whatever differs, so faults may overlap, and none remains by accident.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context;

use crate::chaos::plan::{Fault, NODES};
use starling_tests::cluster::{Certificates, Cluster, Engine, LaunchOptions, Node, Signal};
use starling_tests::netns::{Disk, Links, Network, WallClocks};

/// A cluster, with the network, disks and clocks that its faults affect.
#[derive(Debug)]
pub struct Nemesis {
    pub cluster: Cluster,
    network: Network,
    disks: Vec<Disk>,
    clocks: Option<WallClocks>,
    active: Vec<ActiveFaults>,
}

/// The active faults of one node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct ActiveFaults {
    is_down: bool,
    is_frozen: bool,
    is_full: bool,
    /// How far its clock is ahead, in seconds.
    ahead: i64,
}

impl Nemesis {
    /// Starts a cluster whose nodes each have a network namespace, a disk, and an adjustable clock
    /// if `libfaketime` is installed.
    pub async fn start(engine: Engine) -> anyhow::Result<Self> {
        let network = Network::make(NODES)?;
        let clocks = WallClocks::find(Path::new("/run/clocks"))?;
        let directory = tempfile::Builder::new().prefix("cluster-").tempdir()?;
        let certificates = Certificates::make(directory.path())?;
        let mut nodes = Vec::new();
        let mut disks = Vec::new();
        for at in 0..NODES {
            let name = format!("n{}", at + 1);
            let disk = Disk::make(&Path::new("/run/disks").join(&name))?;
            let mut launch = LaunchOptions::at(network.address(at), disk.path().join("data"));
            launch = launch.launcher(network.launcher(at));
            if let Some(clocks) = &clocks {
                launch = launch.environment(clocks.environment(&name));
            }
            nodes.push(Node::at(
                launch,
                directory.path(),
                &name,
                &certificates,
                engine,
            )?);
            disks.push(disk);
        }
        let mut cluster = Cluster::from_nodes(directory, certificates, nodes).await?;
        cluster.init(PARTITION_BITS).await?;
        cluster.wait_ready().await?;
        Ok(Self {
            cluster,
            network,
            disks,
            clocks,
            active: vec![ActiveFaults::default(); NODES],
        })
    }

    /// Returns whether the clocks of nodes can be set.
    pub fn has_clocks(&self) -> bool {
        self.clocks.is_some()
    }

    /// Makes exactly these faults active, and heals all others.
    pub fn enact(&mut self, faults: &[&Fault]) -> anyhow::Result<()> {
        let mut links = Links::default();
        let mut active = vec![ActiveFaults::default(); NODES];
        for fault in faults {
            fault.affect(&mut links);
            match fault {
                Fault::Freeze { node } => active[*node].is_frozen = true,
                Fault::Kill { nodes } => {
                    nodes.iter().for_each(|node| active[*node].is_down = true);
                }
                Fault::FullDisk { node } => active[*node].is_full = true,
                Fault::Clock { node, ahead } => active[*node].ahead = *ahead,
                Fault::Split { .. } | Fault::OneWay { .. } | Fault::Loss { .. } => {}
            }
        }
        self.network.set(&links)?;
        for (at, wanted) in active.into_iter().enumerate() {
            self.set_faults(at, wanted)
                .with_context(|| format!("n{}", at + 1))?;
        }
        Ok(())
    }

    /// Leaves this much free space on every disk, in kilobytes, or restores the full size with
    /// `None`.
    pub fn leave(&self, kilobytes: Option<u64>) -> anyhow::Result<()> {
        let mut disks = self.disks.iter();
        disks.try_for_each(|disk| match kilobytes {
            Some(free) => disk.leave_free(free),
            None => disk.restore_size(),
        })
    }

    /// Heals all faults. Restarts nodes that could not start on a full disk; all others must
    /// recover by themselves.
    pub async fn heal(&mut self, filled: &BTreeSet<usize>) -> anyhow::Result<()> {
        self.enact(&[])?;
        for at in filled {
            let node = self.cluster.node(*at);
            if node.has_ended()? {
                node.kill()?;
                node.start()?;
            }
        }
        self.cluster.wait_ready().await?;
        self.clocks
            .as_ref()
            .map_or(Ok(()), WallClocks::remove_stale_files)
    }

    /// Changes the faults of one node to `wanted`.
    fn set_faults(&mut self, at: usize, wanted: ActiveFaults) -> anyhow::Result<()> {
        let ActiveFaults {
            is_down,
            is_frozen,
            is_full,
            ahead,
        } = self.active[at];
        if wanted.is_full != is_full {
            let disk = &self.disks[at];
            if wanted.is_full {
                disk.fill()?
            } else {
                disk.restore_size()?
            }
        }
        if let Some(clocks) = self.clocks.as_ref().filter(|_| wanted.ahead != ahead) {
            clocks.set(&format!("n{}", at + 1), wanted.ahead)?;
        }
        let node = self.cluster.node(at);
        if wanted.is_down != is_down {
            if wanted.is_down {
                node.kill()?
            } else {
                node.start()?
            }
        }
        // A new process is not frozen.
        let is_frozen = is_frozen && wanted.is_down == is_down;
        if wanted.is_frozen != is_frozen && !wanted.is_down {
            let signal = if wanted.is_frozen {
                Signal::Stop
            } else {
                Signal::Continue
            };
            node.signal(signal)?;
        }
        self.active[at] = wanted;
        Ok(())
    }
}

/// A ring with few partitions starts and catches up quickly.
const PARTITION_BITS: u8 = 4;
