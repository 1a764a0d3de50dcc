//! A client gets what it was granted and nothing else. A revoked right does not return at a node
//! that has confirmed the revocation, whichever nodes were away or restored, until it is granted
//! again.

use super::Observation;
use crate::sim::Feature;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::AccessDecided {
        node,
        is_guest,
        is_allowed,
        disk_since,
    } = *observation
    else {
        return Ok(());
    };
    let is_revoked = |granted| {
        let mut revocations = ledger.revocations.iter();
        revocations.any(|revocation| {
            revocation.asked > disk_since.max(granted) && revocation.nodes.contains(&node)
        })
    };
    match (is_guest, is_allowed) {
        (true, true) if ledger.granted.is_none_or(is_revoked) => {
            Err(format!("node {node} serves a client without rights"))
        }
        // In a cluster that forms itself, the shop has to get its rights first.
        (false, false) if !ledger.plan.has(Feature::SelfForming) => {
            Err(format!("node {node} denies a client with all rights"))
        }
        _ => Ok(()),
    }
}
