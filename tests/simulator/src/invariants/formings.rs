//! Separately formed clusters never mix: no node serves or calls a node of another forming.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, _ledger: &Ledger) -> Result<(), String> {
    match observation {
        Observation::Admitted {
            node,
            peer,
            is_foreign: true,
        } => Err(format!("node {node} admits node {peer} of another forming")),
        _ => Ok(()),
    }
}
