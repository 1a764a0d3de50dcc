//! Refuses the reads and writes of a client whose region depends on which seed answers.
//!
//! A read overlaps only the writes of its own region. So a program that comes up in another region
//! after a restart could miss its own last write.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::{join, join_all};

use super::ClientCore;
use super::connections::Connections;
use crate::error::{Error, ErrorKind};
use crate::routing::{ClusterMap, NodeInfo};
use ring::Region;

impl ClientCore {
    /// Fails if this client must not read or write keys, because its region is a matter of chance.
    pub(crate) fn check_region(&self) -> Result<(), Error> {
        match self.region_refusal.get() {
            Some(refusal) if !self.accepts_any_region => Err(refusal.clone()),
            Some(_) | None => Ok(()),
        }
    }
}

/// Returns for each seed the regions of the owners that it stands for. The map also knows the
/// nodes that are down, so the result does not depend on which seeds answer.
pub(super) async fn regions_of_seeds<'a>(
    connections: &Connections,
    seeds: &[String],
    map: &'a ClusterMap,
) -> Vec<BTreeSet<&'a Region>> {
    let roles = map.all_regions().layout().roles();
    // The address of a node that has left may belong to a node of another region by now.
    let with_region = |info: &'a NodeInfo| {
        let role = roles.role(info.node).filter(|role| role.may_own())?;
        Some(info.addresses.iter().map(|at| (at, role.zone.region())))
    };
    let owners = Vec::from_iter(map.nodes().filter_map(with_region).flatten());
    let (mut behind_seeds, mut behind_owners) = (Vec::new(), Vec::new());
    let is_known = |seed: &String| owners.iter().any(|(address, _)| *address == seed);
    if !seeds.iter().all(is_known) {
        let addresses = Vec::from_iter(owners.iter().map(|(address, _)| (*address).clone()));
        let both = join(
            resolve(connections, seeds),
            resolve(connections, &addresses),
        );
        (behind_seeds, behind_owners) = both.await;
    }
    let mut regions = vec![BTreeSet::new(); seeds.len()];
    for (at, seed) in seeds.iter().enumerate() {
        for (owner, (address, region)) in owners.iter().enumerate() {
            let resolved = behind_seeds.get(at).zip(behind_owners.get(owner));
            if *address == seed || resolved.is_some_and(|(one, other)| !one.is_disjoint(other)) {
                regions[at].insert(*region);
            }
        }
    }
    regions
}

/// Returns the error for reads and writes, if seeds in these regions can lead to different owners.
pub(super) fn refusal(map: &ClusterMap, regions: &BTreeSet<&Region>) -> Option<Error> {
    // A region that is joining or has left serves nobody, and its clients use another one.
    let layout = map.all_regions().layout();
    let serving = regions.iter().map(|region| layout.serving_region(region));
    let names = BTreeSet::from_iter(serving.map(Region::as_str));
    (names.len() > 1).then(|| {
        let message = format!(
            "the seeds lie in the regions {}, and the client names none, so it could miss its own \
             writes after a restart; nothing was sent: add region=NAME to the URL, or give only \
             seeds of one region",
            Vec::from_iter(names).join(" and ")
        );
        Error::local(ErrorKind::Setup, message)
    })
}

/// Returns the addresses behind each name. There are none for a name that is not resolved in time.
async fn resolve(connections: &Connections, names: &[String]) -> Vec<BTreeSet<SocketAddr>> {
    let mut resolving = Vec::new();
    for name in names {
        resolving.push(tokio::time::timeout(PATIENCE, connections.resolve(name)));
    }
    let resolved = join_all(resolving).await.into_iter();
    resolved
        .map(|addresses| addresses.into_iter().flatten().collect())
        .collect()
}

/// The name servers of a region that is cut off may not answer, and must not hold up a start.
const PATIENCE: Duration = Duration::from_secs(1);
