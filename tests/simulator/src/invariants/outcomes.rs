//! A write that was reported to its client as *not applied* is never applied, and no valid request
//! is refused as if it were wrong.

use super::Observation;
use crate::sim::Feature;
use crate::sim::ledger::{ClientOutcome, Ledger, TestKey};
use wire::{FailureCode, FailureKind};

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    if let Observation::Refused(failure) = observation
        && failure.code != Some(FailureCode::DENIED)
        && blames_the_client(failure.kind, ledger)
    {
        return Err(format!("a valid request was refused: {}", failure.message));
    }
    let Observation::Converged(nodes) = observation else {
        return Ok(());
    };
    for (index, operation) in ledger.operations.iter().enumerate() {
        if !matches!(operation.ended, Some((_, ClientOutcome::NotApplied))) {
            continue;
        }
        let TestKey {
            vnode, is_dropped, ..
        } = ledger.subjects[operation.subject];
        // A write that was deleted with its bucket is reported as not applied too.
        for dot in ledger.dots_of(index).filter(|_| !is_dropped) {
            let mut vnodes = nodes
                .iter()
                .filter_map(|resting| resting.manager.vnode(vnode));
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

fn blames_the_client(kind: FailureKind, ledger: &Ledger) -> bool {
    match kind {
        FailureKind::BadRequest | FailureKind::BadContext | FailureKind::WrongKind => true,
        FailureKind::UnknownBucket => {
            !ledger.plan.has(Feature::Drops) && !ledger.plan.has(Feature::SelfForming)
        }
        _ => false,
    }
}
