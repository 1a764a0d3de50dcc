//! A write that was reported to its client as *not applied* is never applied.

use super::Observation;
use crate::sim::ledger::{ClientOutcome, Ledger};

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Converged(nodes) = observation else {
        return Ok(());
    };
    for (index, operation) in ledger.operations.iter().enumerate() {
        if !matches!(operation.ended, Some((_, ClientOutcome::NotApplied))) {
            continue;
        }
        let vnode = ledger.subjects[operation.subject].vnode;
        for dot in ledger.dots_of(index) {
            let mut vnodes = nodes
                .iter()
                .filter_map(|resting| resting.replica.vnode(vnode));
            if vnodes.any(|vnode| vnode.clock().contains(dot)) {
                let id = operation.id;
                return Err(format!(
                    "{id} was reported as not applied, but is applied as {dot}"
                ));
            }
        }
    }
    Ok(())
}
