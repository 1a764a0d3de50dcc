//! A stand-in drops a hint once every owner holds it durably, and not before. After all faults are
//! healed no hint is left.
//!
//! Three kinds of owners are exempt: one whose disk was replaced after the hint was written,
//! because it may have confirmed the hint and then lost it; one that has not loaded its vnode yet;
//! and one that cannot read its vnode at the moment.

use super::Observation;
use crate::sim::ledger::Ledger;
use protocol::repair::hints::Hints;

pub(super) fn check(observation: &Observation<'_>, _: &Ledger) -> Result<(), String> {
    match observation {
        Observation::HintDropped {
            node,
            dot,
            owner,
            holds: false,
        } => Err(format!(
            "node {node} dropped its hint {dot}, which owner {owner} lacks"
        )),
        Observation::Converged(nodes) => {
            let mut kept = nodes
                .iter()
                .filter(|resting| !resting.manager.hints().all(Hints::is_empty));
            kept.next().map_or(Ok(()), |resting| {
                let node = resting.node;
                Err(format!("at rest, node {node} still stores hints"))
            })
        }
        _ => Ok(()),
    }
}
