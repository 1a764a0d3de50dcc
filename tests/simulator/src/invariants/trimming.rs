//! An owner trims only what every owner holds durably. So a vnode that restarts after a crash still
//! has everything that others have trimmed, and needs no full sync.
//!
//! Nodes whose disk was replaced or whose vnodes were damaged are exempt: they had confirmed the
//! data and then lost it. So are all nodes once a log was cut at its cap.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Recovered { node, manager, .. } = observation else {
        return Ok(());
    };
    if ledger.has_cuts || ledger.new_disks.contains(node) {
        return Ok(());
    }
    for vnode in manager.vnodes() {
        let mut trimmed = ledger.trimmed_of(vnode.id());
        if let Some(dot) = trimmed.find(|&dot| !vnode.clock().contains(dot)) {
            return Err(format!(
                "node {node} lost {dot}, which another owner had trimmed as durable everywhere"
            ));
        }
    }
    Ok(())
}
