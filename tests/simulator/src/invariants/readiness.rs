//! A node that has started is not ready until it has the writes that it has missed from each owner
//! that it reaches. Once all faults are healed, every owner is ready, unless it was drained. No
//! node reports a possible loss in a run that has lost no node's data.

use super::Observation;
use crate::sim::Feature;
use crate::sim::ledger::Ledger;
use protocol::health::codes;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    match *observation {
        Observation::StartEnded {
            node,
            peer,
            lacking,
        } if !lacking.is_empty() => Err(format!(
            "node {node} is ready without {lacking:?} of node {peer}"
        )),
        Observation::StatusAtRest { node, status }
            if !status.ready && status.reasons[0].code != codes::STOPPING =>
        {
            Err(format!("node {node} is not ready: {:?}", status.reasons))
        }
        Observation::StatusAtRest { node, status }
            if (status.reasons.iter()).any(|reason| reason.code == codes::POSSIBLE_LOSS)
                && !LOSING_DATA.iter().any(|&fault| ledger.plan.has(fault)) =>
        {
            Err(format!("node {node} reports a loss: {:?}", status.reasons))
        }
        _ => Ok(()),
    }
}

/// The faults that can cost a node the data of a vnode.
const LOSING_DATA: [Feature; 7] = [
    Feature::Wipes,
    Feature::OldDisks,
    Feature::UnnoticedOldDisks,
    Feature::ForeignNodes,
    Feature::StoreFaults,
    Feature::FlippedBits,
    Feature::Scrubs,
];
