//! A node that has started is not ready until it has the writes that it has missed from each owner
//! that it reaches. Once all faults are healed, every owner is ready, unless it was drained.

use super::Observation;
use crate::sim::ledger::Ledger;
use protocol::health::codes;

pub(super) fn check(observation: &Observation<'_>, _ledger: &Ledger) -> Result<(), String> {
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
        _ => Ok(()),
    }
}
