//! Checks a configuration without changing anything, for `starling config check`.

use tokio::runtime::Builder;

use super::certificates::Certified;
use super::error::StartError;
use super::open::{Ports, has_engine};
use crate::cluster_file;
use crate::config::Config;
use ring::NodeId;
use store::DataDirectory;

/// A configuration with which a node would start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checked {
    /// The node.
    pub node: NodeId,
    /// The node is running already, so its ports were not tried.
    pub is_running: bool,
    /// The node belongs to a cluster, so it will not form one.
    pub has_cluster: bool,
}

/// Opens everything that a node opens when it starts, except for the database, and closes it again.
/// This changes nothing and does not disturb the node if it is running.
pub fn check(config: &Config) -> Result<Checked, StartError> {
    let Certified { owner, endpoint } = Certified::read(config)?;
    has_engine(config)?;
    let directory = &config.node.data_dir;
    let is_running = DataDirectory::examine(directory, owner).map_err(StartError::Directory)?;
    let stored = cluster_file::read(directory, owner.cluster)
        .map_err(|reason| StartError::cluster_state(directory, &reason))?;
    if !is_running {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(StartError::system)?;
        runtime.block_on(Ports::open(config, endpoint)).map(drop)?;
    }
    Ok(Checked {
        node: owner.node,
        is_running,
        has_cluster: stored.is_some(),
    })
}
